"""Follows a guide to replacing a poller as printed, while an application writes."""

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import psycopg
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from ruamel.yaml import YAML
from sqlalchemy import NullPool, create_engine, text

from tests.integration.poller import PolledOutbox
from tests.waiting import wait_until

_PARTITIONS = 4
either_way = pytest.mark.parametrize(
    ("log", "deletes"),
    [
        pytest.param(True, False, id="log-marks"),
        pytest.param(True, True, id="log-deletes", marks=pytest.mark.slow),
        pytest.param(False, False, id="trigger-marks", marks=pytest.mark.slow),
        pytest.param(False, True, id="trigger-deletes", marks=pytest.mark.slow),
    ],
)
_INSERT = (
    "INSERT INTO outbox (topic, message_key, body, created_at) VALUES (:topic, :key, :body, {})"
)


@dataclass(frozen=True)
class Guide:
    """The blocks of a guide for one database. Shell blocks include the variables that they need."""

    table: str
    settings: str
    roles: str
    discover: str
    proof: str
    configuration: str
    """With `delete_after_ms` in its last line."""
    shadow: str
    """Empty if the guide has no shadow run."""
    init: str
    first_start: str
    relay: str
    check: str
    list_parked: str
    acknowledge: str
    publish_the_rest: str
    mark_all: str
    delete_all: str
    uninstall: str

    @property
    def server_settings(self):
        return dict(line.split(" = ") for line in self.settings.splitlines())

    def for_servers(self, port, outbox):
        """Return it with the test's addresses and names."""

        def adapted(block):
            block = re.sub(r"@\w+:\d+", f"@127.0.0.1:{port}", block)
            block = re.sub(r"(app:?) shop", rf"\1 {outbox.app}", block)
            block = re.sub(r"\w+:9092", outbox.servers, block)
            return block.replace("tail orders", f"tail {outbox.topic}")

        return Guide(**{name: adapted(block) for name, block in vars(self).items()})


class _DeletingOutbox(PolledOutbox):
    def poll(self, producer):
        super().poll(producer)
        self.sql("DELETE FROM outbox WHERE sent_at IS NOT NULL")


class Shell:
    """Runs blocks in one folder; each has the variables that earlier ones have set."""

    def __init__(self, folder):
        self._folder, self._exports = folder, ""

    def run(self, block, *, succeeds=True):
        with self.running(block) as process:
            printed, _ = process.communicate(timeout=120)
        assert (process.returncode == 0) == succeeds, printed
        self._exports += "".join(re.findall(r"(?m)^(?:export )?[A-Z_]+=.*\n", block))
        return printed

    @contextmanager
    def running(self, block):
        inherited = {k: v for k, v in os.environ.items() if not k.startswith("BRIDGE_")}
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        with subprocess.Popen(
            ["bash", "-e", "-c", self._exports + block],
            cwd=self._folder,
            env={**inherited, "PATH": path},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        ) as process:
            try:
                yield process
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)


def _outbox(guide, folder, url, kafka, app, *, deletes):
    """Return the guide's table, with a topic for its poller."""
    kind = _DeletingOutbox if deletes else PolledOutbox
    outbox = kind(folder, url, kafka.bootstrap_servers, app)
    outbox.sql("DROP TABLE outbox", guide.table)
    admin = AdminClient({"bootstrap.servers": outbox.servers})
    topic = NewTopic(outbox.topic, _PARTITIONS, config={"retention.ms": "-1"})  # for the old row
    admin.create_topics([topic])[outbox.topic].result(30)
    return outbox


def _check_and_edit(path, printed, *, log, deletes):
    """Compare the proposal with the guide's file, and write that file over it."""
    yaml = YAML(typ="safe")
    if not log:
        printed = re.sub(r"ordering: \w+", "install: outbox", printed)
    if deletes:
        printed = printed.replace("sent: sent_at", "sent: false")
    *proposed, _clean_up = printed.splitlines()
    proposed += ["    delete_after_ms: 0"] if deletes else []
    assert yaml.load(path) == yaml.load("\n".join(proposed))
    path.write_text(printed)


def _proof(guide, topic):
    """Return the guide's proof as a pattern for any number of records."""
    return guide.proof.strip().replace("200 of 200", r"(\d+) of \1").replace("orders", topic)


def _add_an_old_row(outbox):
    """Add a row that the clean-up will delete."""
    insert = _INSERT.format("now() - INTERVAL '8' DAY")
    outbox.sql(insert, topic=outbox.topic, key="old", body='{"n": 0}')
    outbox.written["old"].append(0)


def _return_to_the_poller(guide, outbox, shell, relays, *, deletes):
    """Follow the steps with a parked row, and a transaction that commits after the last drain."""
    list_parked, publish, uninstall = guide.list_parked, guide.publish_the_rest, guide.uninstall
    mark = guide.delete_all if deletes else guide.mark_all
    _, _, login = re.search(r"DATABASE_URL=(\S+)", uninstall)[1].partition("://")
    admin = create_engine(f"{outbox.engine.url.drivername}://{login}", poolclass=NullPool)

    def mark_all():
        with admin.begin() as connection:
            connection.execute(text(mark))

    outbox.sql(_INSERT.format("now()"), topic="", key="parked", body="{}")
    wait_until(
        lambda: "'parked'" in shell.run(list_parked), 60, "the row without a topic is parked"
    )
    assert "1 event parked and not published" in shell.run(uninstall, succeeds=False)
    [entity] = json.loads(shell.run("bridge dlq list --json 2>/dev/null"))["outbox"]["parked"]
    shell.run(f"bridge dlq discard parked {entity['first']}")
    shell.run(guide.acknowledge)

    event = {"topic": outbox.topic, "key": "slow", "body": '{"n": 0}'}
    with closing(outbox.engine.connect()) as slow:
        slow.execute(text(_INSERT.format("now()")), event)
        outbox.written["slow"].append(0)
        relays.close()
        outbox.add("k0", "k1")
        shell.run(publish)
        slow.commit()
    mark_all()
    assert "was not uninstalled" in shell.run(uninstall, succeeds=False)

    shell.run(publish)
    mark_all()
    assert shell.run(uninstall).endswith("journal outbox: uninstalled\n")
    outbox.add("slow", "k0")
    outbox.poll(outbox.producer())
    assert outbox.consumed() == outbox.written


def follow(guide, outbox, folder, *, log, deletes):
    """Replace the poller, and go back to it."""
    shell = Shell(folder)

    def length():
        return outbox.reader.log_length(outbox.topic, _PARTITIONS)

    def consumed_all():
        return outbox.consumed() == outbox.written

    with ExitStack() as relays:
        with outbox.writing():
            with outbox.polling():
                wait_until(lambda: length() >= 40, 60, "the poller sends each key several times")
                proof = shell.run(guide.discover.replace(" >", " --watch 2 >" if deletes else " >"))
                assert re.search(_proof(guide, outbox.topic), proof), proof
                path = folder / "bridge.yaml"
                _check_and_edit(path, guide.configuration, log=log, deletes=deletes)
                if guide.shadow:
                    assert " agree" in shell.run(re.sub(r"\d+", "3", guide.shadow))
            assert "are marked as sent" in shell.run(guide.init) or deletes
            _add_an_old_row(outbox)
            shell.run(guide.first_start)
            relays.enter_context(shell.running(guide.relay))
            checked = shell.run(guide.check)
            wait_until(lambda: "old" not in outbox.keys_in_table(), 60, "the clean-up deletes")
        wait_until(consumed_all, 60, "each event is in the topic once, and in order")
        assert '{"n": ' in checked
        assert "journal and topics agree" in checked.splitlines()[-1]
        _return_to_the_poller(guide, outbox, shell, relays, deletes=deletes)


def polled_on_postgresql(guide, private_postgres, kafka, app, folder, *, log, deletes):
    """Prepare a server as the guide says; return the guide for it, and the poller's table."""
    server = private_postgres(guide.server_settings if log else {"wal_level": "replica"})
    with psycopg.connect(server.url(), autocommit=True) as admin:
        admin.execute("CREATE ROLE shop")
        admin.execute("CREATE DATABASE shop")
        admin.execute(guide.roles if log else guide.roles.replace(" REPLICATION", ""))
    outbox = _outbox(guide, folder, server.url("shop"), kafka, app, deletes=deletes)
    outbox.sql("ALTER TABLE outbox OWNER TO shop")
    return guide.for_servers(server.port, outbox), outbox


def polled_on_mysql(guide, private_mysql, kafka, app, folder, *, log, deletes):
    """Do the same on MySQL or MariaDB."""
    settings = guide.server_settings if log else {"log_bin_trust_function_creators": "1"}
    server = private_mysql({name.replace("_", "-"): value for name, value in settings.items()})
    server.run("CREATE DATABASE shop CHARACTER SET utf8mb4")
    statements = guide.roles.splitlines()
    for statement in statements[:-1] if server.is_mariadb else statements:
        server.run(statement)
    outbox = _outbox(guide, folder, server.url("shop"), kafka, app, deletes=deletes)
    return guide.for_servers(server.port, outbox), outbox
