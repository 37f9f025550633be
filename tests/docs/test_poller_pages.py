"""The blocks of the pages on replacing a poller run as printed, while an application writes."""

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import psycopg
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from ruamel.yaml import YAML
from sqlalchemy import NullPool, create_engine, text

from tests.docs.pages import code_blocks, sections
from tests.integration.poller import PolledOutbox
from tests.waiting import wait_until

_DOCS = Path(__file__).parents[2] / "docs"
_POSTGRESQL, _MYSQL = (
    (_DOCS / "how-to" / f"poller-{name}.md").read_text(encoding="utf-8")
    for name in ("postgresql", "mysql")
)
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


class _DeletingOutbox(PolledOutbox):
    def poll(self, producer):
        super().poll(producer)
        self.sql("DELETE FROM outbox WHERE sent_at IS NOT NULL")


class _Shell:
    """Runs blocks in one folder; each has the variables that earlier ones have exported."""

    def __init__(self, folder):
        self._folder, self._exports = folder, ""

    def run(self, block, *, succeeds=True):
        with self.running(block) as process:
            printed, _ = process.communicate(timeout=120)
        assert (process.returncode == 0) == succeeds, printed
        self._exports += "".join(re.findall(r"(?m)^export .*\n", block))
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


def _settings(page):
    (block,) = code_blocks(page, "ini")
    return dict(line.split(" = ") for line in block.splitlines())


def _outbox(page, folder, url, kafka, app, *, deletes):
    """Return the page's table, with a topic for its poller."""
    kind = _DeletingOutbox if deletes else PolledOutbox
    outbox = kind(folder, url, kafka.bootstrap_servers, app)
    outbox.sql("DROP TABLE outbox", code_blocks(page, "sql")[0])
    admin = AdminClient({"bootstrap.servers": outbox.servers})
    topic = NewTopic(outbox.topic, _PARTITIONS, config={"retention.ms": "-1"})  # for the old row
    admin.create_topics([topic])[outbox.topic].result(30)
    return outbox


def _check_and_edit(path, printed, *, log, deletes):
    """Compare the proposal with the page's file, and write that file over it."""
    yaml = YAML(typ="safe")
    if not log:
        printed = re.sub(r"ordering: \w+", "install: outbox", printed)
    if deletes:
        printed = printed.replace("sent: sent_at", "sent: false")
    *proposed, _clean_up = printed.splitlines()
    proposed += ["    delete_after_ms: 0"] if deletes else []
    assert yaml.load(path) == yaml.load("\n".join(proposed))
    path.write_text(printed)


def _proof(page, topic):
    """Return the page's proof as a pattern for any number of records."""
    (shown,) = code_blocks(page, "text")
    return shown.strip().replace("200 of 200", r"(\d+) of \1").replace("orders", topic)


def _add_an_old_row(outbox):
    """Add a row that the clean-up will delete."""
    insert = _INSERT.format("now() - INTERVAL '8' DAY")
    outbox.sql(insert, topic=outbox.topic, key="old", body='{"n": 0}')
    outbox.written["old"].append(0)


def _return_to_the_poller(page, outbox, shell, relays, *, deletes):
    """Follow the steps with a parked row, and a transaction that commits after the last drain."""
    steps = re.sub(r"(?m)^   ", "", sections(page, 2)["Return to the poller"])
    list_parked, publish, uninstall = code_blocks(steps, "sh")
    mark = code_blocks(steps, "sql")[deletes]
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
    shell.run(re.search(r"`(bridge acknowledge .*?)`", steps)[1])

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


def _follow(page, outbox, folder, port, *, log, deletes):
    page = re.sub(r"@localhost:\d+", f"@127.0.0.1:{port}", page)
    page = re.sub(r"(app:?) shop", rf"\1 {outbox.app}", page)
    page = page.replace("localhost:9092", outbox.servers)
    page = page.replace("tail orders", f"tail {outbox.topic}")
    discover, shadow, init, first_start, relay, check = code_blocks(page, "sh")
    (configuration,) = code_blocks(page, "yaml")
    shell = _Shell(folder)

    def length():
        return outbox.reader.log_length(outbox.topic, _PARTITIONS)

    def consumed_all():
        return outbox.consumed() == outbox.written

    with ExitStack() as relays:
        with outbox.writing():
            with outbox.polling():
                wait_until(lambda: length() >= 40, 60, "the poller sends each key several times")
                proof = shell.run(discover.replace(" >", " --watch 2 >") if deletes else discover)
                assert re.search(_proof(page, outbox.topic), proof), proof
                _check_and_edit(folder / "bridge.yaml", configuration, log=log, deletes=deletes)
                assert " agree" in shell.run(shadow.replace("86400", "3"))
            assert "are marked as sent" in shell.run(init) or deletes
            _add_an_old_row(outbox)
            shell.run(first_start)
            relays.enter_context(shell.running(relay))
            checked = shell.run(check)
            wait_until(lambda: "old" not in outbox.keys_in_table(), 60, "the clean-up deletes")
        wait_until(consumed_all, 60, "each event is in the topic once, and in order")
        assert '{"n": ' in checked
        assert "journal and topics agree" in checked.splitlines()[-1]
        _return_to_the_poller(page, outbox, shell, relays, deletes=deletes)


@pytest.mark.parametrize("page", [_POSTGRESQL, _MYSQL], ids=["postgresql", "mysql"])
def test_no_block_escapes_these_tests(page):
    languages = re.findall(r"(?m)^ *```(\w+)", page)
    take_over = ["sql", "ini", "sql", "sh", "text", "yaml", "sh", "sh", "sh", "sh", "sh"]
    assert languages == [*take_over, "sh", "sh", "sql", "sql", "sh"]


@pytest.mark.parametrize("page", [_POSTGRESQL, _MYSQL], ids=["postgresql", "mysql"])
def test_trigger_or_log_has_one_answer(page):
    answer = re.search(r"\*\*.+?\*\*", (_DOCS / "trigger-or-log.md").read_text(encoding="utf-8"))
    assert answer[0] in page.replace("your user", "your role")


@either_way
def test_on_postgresql(private_postgres, kafka, app, tmp_path, log, deletes):
    server = private_postgres(_settings(_POSTGRESQL) if log else {"wal_level": "replica"})
    with psycopg.connect(server.url(), autocommit=True) as admin:
        admin.execute("CREATE ROLE shop")
        admin.execute("CREATE DATABASE shop")
        roles = code_blocks(_POSTGRESQL, "sql")[1]
        admin.execute(roles if log else roles.replace(" REPLICATION", ""))
    outbox = _outbox(_POSTGRESQL, tmp_path, server.url("shop"), kafka, app, deletes=deletes)
    outbox.sql("ALTER TABLE outbox OWNER TO shop")
    _follow(_POSTGRESQL, outbox, tmp_path, server.port, log=log, deletes=deletes)


@either_way
def test_on_mysql(private_mysql, kafka, app, tmp_path, log, deletes):
    settings = _settings(_MYSQL) if log else {"log_bin_trust_function_creators": "1"}
    server = private_mysql({name.replace("_", "-"): value for name, value in settings.items()})
    server.run("CREATE DATABASE shop CHARACTER SET utf8mb4")
    statements = code_blocks(_MYSQL, "sql")[1].splitlines()
    for statement in statements[:-1] if server.is_mariadb else statements:
        server.run(statement)
    outbox = _outbox(_MYSQL, tmp_path, server.url("shop"), kafka, app, deletes=deletes)
    _follow(_MYSQL, outbox, tmp_path, server.port, log=log, deletes=deletes)
