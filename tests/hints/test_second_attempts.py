"""A newcomer tries the README's commands, stops, changes something, and tries again."""

import json
import re
import shlex
import uuid
from contextlib import closing, suppress

import pytest
from ruamel.yaml import YAML

from bridge.admin.context import JournalContext
from bridge.config import load_config
from bridge.errors import OperatorError
from tests.hostile.consumer import TopicReader
from tests.hostile.relays import QUICK_RELAY, Relay
from tests.integration.administration import Administrator
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import url_of
from tests.services.mysql import READABLE_LOG
from tests.waiting import wait_until

_TABLE = (
    "CREATE TABLE outbox (id serial PRIMARY KEY, topic text, message_key varchar(40), "
    "event_type text, payload json)"
)
_INSERT = (
    "INSERT INTO outbox (topic, message_key, event_type, payload) "
    "VALUES (:topic, :key, 'Paid', :payload)"
)
_SOURCES = ("postgresql-log", "postgresql-trigger", "mariadb-log", "mariadb-trigger")
_SLOW = pytest.mark.slow
_OTHER_INSTALLATION = "no relay has run here since `bridge init`"


def each_source(*in_ci):
    cases = [pytest.param(name, marks=() if name in in_ci else _SLOW) for name in _SOURCES]
    return pytest.mark.parametrize("source", cases)


class Trial(OutboxStage):
    """The README's table, with the configuration that `bridge discover` proposes."""

    def __init__(self, folder, url, servers, app, topic, *, reads_log):
        folder.mkdir()
        super().__init__(folder, url, servers, app)
        self.topic, self.reader = topic, TopicReader(servers, topic)
        self._reads_log = reads_log
        self.sql(_TABLE)

    def add(self, *numbers, key="order-1"):
        for n in numbers:
            self.sql(_INSERT, topic=self.topic, key=key, payload=json.dumps({"n": n}))

    def install(self):
        arguments = (self.url, "--bootstrap-servers", self.servers, "--app", self.app)
        self.bridge.config.write_text(self.bridge.call("discover", *arguments))
        self.edit(ordering=self.log_ordering if self._reads_log else "auto")
        self.bridge.call("init")

    def edit(self, **journal):
        """Write `app` and these keys of the journal."""
        yaml = YAML(typ="safe")
        config = yaml.load(self.bridge.config) | {"app": self.app, "relay": dict(QUICK_RELAY)}
        config["topics"] = {"partitions": 1}
        config["journals"]["outbox"] |= journal
        yaml.dump(config, self.bridge.config)

    def rename(self):
        self.app += "-2"
        self.edit()

    def numbers(self):
        return [json.loads(record.value)["n"] for record in self.records()]

    def refusal(self, code):
        """Return the message and the hint with which the relay stops; `check` fails too."""
        ended = self.bridge.end_of_run("relay", "--until-caught-up")
        found = re.search(r"bridge: (.*)\n  → (.*)\n  error code: (\S+)", ended.err)
        assert found, ended
        assert (ended.code, found[3]) == (6, code)
        checked = self.bridge.end_of_run("check", "--connect")
        assert checked.code > 0
        assert found[1] in checked.out
        assert found[2].partition(". ")[0] in checked.out
        return found[1], found[2]

    def follow(self, hint, beginning):
        """Do what the sentence with that beginning says; add only flags that the hint names."""
        (sentence,) = [part for part in hint.split(". ") if part.startswith(beginning)]
        steps = re.findall(r"`bridge ([^`]+)`|`source: ([^`]+)`|change `app`", sentence)
        for command, source in steps:
            if command:
                self._run(shlex.split(command), hint)
            elif source:
                self.edit(source=source)
            else:
                self.rename()
        return steps

    def _run(self, command, hint):
        command += ["--yes"] if "reanchor" in command else []
        flags = [flag for flag in ("--drop-events", "--if-unknown skip") if f"`{flag}`" in hint]
        while (ended := self.bridge.end_of_call(*command)).work_code:
            asked = [flag for flag in flags if flag in ended.err.rpartition("→")[2]]
            assert asked, ended
            flags.remove(asked[0])
            command += asked[0].split()


@pytest.fixture
def mysql_product():
    return "mariadb"


@pytest.fixture
def new_trial(request, source, tmp_path, kafka, app):
    """Return a factory of trials. Each has its own database, and all have one topic and app."""
    product, method = source.split("-")

    def create(url=None):
        if url is None and product == "postgresql":
            server = request.getfixturevalue("postgres")
            url = server.create_database()
            request.addfinalizer(lambda: server.drop_database(url))
        folder, servers = tmp_path / uuid.uuid4().hex, kafka.bootstrap_servers
        url = url or url_of(request, product)
        return Trial(folder, url, servers, app, f"orders-{app}", reads_log=method == "log")

    return create


@pytest.fixture
def first(new_trial):
    """A trial that has published three rows."""
    trial = new_trial()
    trial.add(1, 2, 3)
    trial.install()
    trial.drain()
    return trial


def _named_topics(printed):
    return re.search(r"Kafka keeps the topics (.*)", printed)[1].split(", ")


@each_source("postgresql-log", "mariadb-trigger")
@pytest.mark.slow_cases("postgresql-log")
def test_a_new_app_repeats_no_row_and_can_continue_the_topic(first):
    first.bridge.call("uninstall", "--drop-events")
    former = first.app
    first.rename()
    first.add(4)
    first.bridge.call("init")
    what, hint = first.refusal("take-over-refused")
    assert f"under another `app` (as /{former}/outbox)" in what
    assert first.follow(hint, "to continue the topic")
    first.add(5)
    first.drain()
    assert first.numbers() == [1, 2, 3, 4, 5]
    assert first.verified() == {"compared": 5}


@pytest.mark.slow
@pytest.mark.parametrize("source", ["mariadb-trigger"])
def test_a_new_app_continues_a_topic_that_two_installations_have_written(first):
    first.bridge.call("uninstall", "--drop-events")
    first.add(4)
    first.bridge.call("init")
    first.bridge.call("cursors", "reanchor", "--yes", "--if-unknown", "skip")
    first.bridge.call("uninstall", "--drop-events")
    first.rename()
    first.add(5)
    first.bridge.call("init")
    assert first.follow(first.refusal("take-over-refused")[1], "to continue the topic")
    assert first.numbers() == [1, 2, 3, 4, 5]


@each_source()
def test_a_new_app_starts_once_the_topic_is_deleted(first):
    first.bridge.call("uninstall", "--drop-events")
    first.rename()
    first.bridge.call("init")
    assert "delete the topic" in first.refusal("take-over-refused")[1]
    Administrator(first.servers).delete_topic(first.topic)
    first.drain()
    assert first.verified() == {"compared": 3}


@pytest.mark.slow
@pytest.mark.parametrize("source", ["postgresql-log"])
def test_a_new_app_with_another_key_column_is_warned(first):
    first.bridge.call("uninstall", "--drop-events")
    first.rename()
    text = first.bridge.config.read_text()
    first.bridge.config.write_text(text.replace("id: message_key", "id: event_type"))
    first.bridge.call("init")
    assert "records that resemble rows" in first.bridge.end_of_run("check", "--connect").err


@each_source("postgresql-log")
def test_the_relay_of_another_service_shares_the_topic(first, new_trial):
    second = new_trial()
    second.app += "-billing"
    second.add(4, 5, 6)  # with the same ids and the same key
    second.install()
    started = second.bridge.end_of_run("relay", "--until-caught-up")
    assert (started.code, "resemble" in started.err) == (0, False), started
    assert first.numbers() == [1, 2, 3, 4, 5, 6]


@pytest.mark.slow
@pytest.mark.parametrize("source", ["postgresql-trigger"])
def test_the_operator_decides_on_equal_events_without_an_id_or_a_time(first, new_trial):
    second = new_trial()
    second.app += "-billing"
    second.add(3)
    second.install()
    _, hint = second.refusal("take-over-refused")
    assert second.follow(hint, "If they are another service's events")
    second.drain()
    assert first.numbers() == [1, 2, 3, 3]


@each_source("postgresql-trigger")
def test_the_same_commands_after_uninstall_name_the_cause_and_can_continue(first):
    assert "run `bridge init` and `bridge cursors reanchor`" in first.bridge.call("uninstall")
    first.add(4)
    first.install()
    what, hint = first.refusal("database-changed")
    assert "before `bridge uninstall`" in what
    assert first.follow(hint, "Otherwise")
    first.add(5)
    first.drain()
    assert first.numbers() == [1, 2, 3, 4, 5]


@each_source("mariadb-log")
def test_uninstall_names_the_topics_whose_deletion_allows_a_fresh_start(first):
    topics = _named_topics(first.bridge.call("uninstall"))
    internal = [f"{first.app}--outbox--{kind}" for kind in ("cursors", "dlq", "parked")]
    assert topics == [first.topic, *internal]
    first.install()
    assert "To start afresh instead, delete" in first.refusal("database-changed")[1]
    for topic in topics:
        Administrator(first.servers).delete_topic(topic)
    first.drain()
    assert first.verified() == {"compared": 3}


@each_source()
def test_a_topic_that_was_kept_without_its_cursor_can_be_continued(first):
    for topic in _named_topics(first.bridge.call("uninstall"))[1:]:
        Administrator(first.servers).delete_topic(topic)
    first.add(4)
    first.install()
    assert first.follow(first.refusal("cursor-lost")[1], "Else restore")
    first.drain()
    assert first.numbers() == [1, 2, 3, 4]


@each_source("postgresql-log")
def test_a_database_on_a_fresh_server_is_refused_and_can_continue(request, first, new_trial):
    if first.is_postgres:
        for _ in range(3):  # so that the new server's log ends before the cursor
            first.sql("SELECT pg_logical_emit_message(false, 'x', 'x'), pg_switch_wal()")
        server = request.getfixturevalue("private_postgres")({"fsync": "off"})
    else:
        server = request.getfixturevalue("private_mysql")(READABLE_LOG)
    first.add(4)
    first.drain()
    fresh = new_trial(server.create_database())
    fresh.add(5, key="order-2")
    fresh.install()
    what, hint = fresh.refusal("database-changed")
    assert "a database that was recreated" in what
    status = fresh.bridge.end_of_run("status", "--json")
    assert (status.code, _OTHER_INSTALLATION in status.out) == (6, True)
    assert fresh.bridge.end_of_run("verify").code > 0
    _require_that_counting_the_lag_ends(fresh)
    assert fresh.follow(hint, "Otherwise")
    fresh.add(6, key="order-2")
    fresh.drain()
    assert fresh.numbers() == [1, 2, 3, 4, 5, 6]


def _require_that_counting_the_lag_ends(trial):
    """The service port counts from the stored cursor, whichever database it belongs to."""
    context = JournalContext(load_config(trial.bridge.config, {}), "outbox")
    (found,) = context.cursors()
    with closing(context.open_health()) as health:
        if context.journal.ordering == "wal":
            with pytest.raises(OperatorError, match="its log ends before the cursor"):
                health.lag(found.cursor.position, 10)
        else:
            with suppress(OperatorError):
                health.lag(found.cursor.position, 10)


@each_source("postgresql-log")
def test_a_second_service_with_the_same_app_leaves_the_cursor_alone(first, new_trial):
    second = new_trial()
    second.add(7, key="invoice-1")
    second.install()
    second.bridge.end_of_call("cursors", "reanchor", "--dry-run")  # it writes a witness
    what, hint = second.refusal("database-changed")
    assert "another service with the same `app`" in what
    assert hint.startswith("If another service has the same `app`")
    if not second.follow(hint, "If another service"):
        second.rename()
    second.drain()
    first.add(4)
    first.drain()
    assert first.numbers() == [1, 2, 3, 7, 4]
    if second.is_postgres:
        slots = "SELECT 1 FROM pg_replication_slots WHERE database = current_database()"
        assert len(second.sql(slots)) <= 1


@pytest.mark.slow
@pytest.mark.parametrize("source", ["postgresql-log"])
def test_a_second_service_gets_the_same_hint_beside_a_running_relay(first, new_trial):
    second = new_trial()
    second.add(7)
    second.install()
    with Relay(first.bridge) as running:
        first.add(4)
        wait_until(lambda: len(first.numbers()) == 4, 60, "the first service's relay runs")
        with Relay(second.bridge) as refused:
            wait_until(lambda: "leave its cursor alone" in refused.printed(), 60, "it is refused")
        first.add(5)
        wait_until(lambda: first.numbers() == [1, 2, 3, 4, 5], 60, "the first relay goes on")
        assert running.terminate() == 0
    removed = second.bridge.call("uninstall", "--drop-events")
    assert "they may be those of another service" in removed
    assert "delete them" not in removed
