"""`bridge cut-over` from a poller that asks for `id > last`, on real servers."""

import json
from collections import Counter
from contextlib import closing

import pytest
from sqlalchemy import text

from bridge.config import load_config
from bridge.errors import OperatorError
from bridge.kafka.consume.tail import read_partition
from bridge.kafka.factory import kafka_settings
from bridge.ops.cut_over.command import CutOverCommand
from tests.compaction.cleaner import COMPACTED
from tests.hostile.relays import Relay
from tests.integration.administration import Administrator
from tests.integration.poller import PolledOutbox, url_of
from tests.ops.cut_over.outbox import delete_records
from tests.waiting import wait_until

_PARTITIONS = 4


class LastIdOutbox(PolledOutbox):
    """Its poller marks nothing. Each row has its own value."""

    def __init__(self, folder, url, servers, app, topic_settings=None):
        super().__init__(folder, url, servers, app)
        settings = {"retention.ms": "-1", **(topic_settings or {})}
        Administrator(servers).create_topic(self.topic, settings, _PARTITIONS)
        self.last_id = self.values = 0

    def configure_for(self, *, log, columns=None, topics=None, **journal):
        columns = {"sent": False, **(columns or {})}
        topics = {"partitioner": "crc32", **(topics or {})}
        super().configure_for(log=log, columns=columns, topics=topics, **journal)

    def insert(self, connection, key):
        self.values += 1
        row = {"topic": self.topic, "key": key, "body": json.dumps({"n": self.values})}
        insert = "INSERT INTO outbox (topic, message_key, body) VALUES (:topic, :key, :body)"
        connection.execute(text(insert), row)

    def commit(self, keys):
        """Commit a row for each key; the letters of a string are keys."""
        with self.engine.begin() as connection:
            for key in keys:
                self.insert(connection, key)

    def send(self):
        producer = self.producer()
        query = "SELECT id, topic, message_key, body FROM outbox WHERE id > :last ORDER BY id"
        for row_id, topic, key, body in self.sql(query, last=self.last_id):
            producer.produce(topic, body.replace(" ", ""), key)
            self.last_id = row_id
        assert producer.flush(30) == 0

    def skip(self, key, *, later):
        """Commit a row only after the poller has sent later ones."""
        with self.engine.begin() as slow:
            self.insert(slow, key)
            self.commit(later)
            self.send()

    def cut_over(self, *flags):
        return self.bridge.end_of_call("cut-over", "--quiet-period", "0", *flags)

    def report(self, *flags):
        ended = self.cut_over("--json", "--yes", *flags)
        assert ended.code == 0, ended.err
        return ended.json

    def refusal(self, *flags):
        ended = self.cut_over(*flags)
        assert ended.code == 6, ended
        return " ".join(ended.err.split())

    def published(self):
        return sorted(json.loads(record.value)["n"] for record in self.records())


def _counts(report):
    return {key: n for key, n in report.items() if isinstance(n, int) and n}


@pytest.fixture
def outbox(tmp_path, database_url, kafka, app):
    return LastIdOutbox(tmp_path, database_url, kafka.bootstrap_servers, app)


@pytest.mark.parametrize("way", ["log", "trigger"])
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_the_skipped_row_is_shown_and_each_row_arrives_once(
    request, tmp_path, kafka, app, product, way
):
    outbox = LastIdOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    outbox.configure_for(log=way == "log", delete_after_ms=0)
    outbox.commit(["a", "b", None, "c"])
    outbox.sql("DELETE FROM outbox WHERE id = 1")  # so that ids and sequence numbers differ

    outbox.skip("b", later="bc")
    outbox.commit("a")
    outbox.bridge.call("init")
    outbox.send()
    outbox.commit("ab")

    shown = outbox.cut_over("--dry-run")
    assert shown.code == 0, shown
    assert "2  rows waiting" in shown.out
    assert "1  row SKIPPED by the poller" in shown.out
    assert f"id 5, key 'b', topic {outbox.topic}\n" in shown.out
    assert "no cursor" in outbox.bridge.call("cursors", "show")

    assert outbox.cut_over().out.endswith("done: start the relays\n")
    outbox.commit("c")
    outbox.drain()
    assert outbox.published() == list(range(2, 12))
    late = [record for record in outbox.records() if "bridge_late" in dict(record.headers)]
    assert [json.loads(record.value) for record in late] == [{"n": 5}]
    assert outbox.bridge.end_of_call("verify").code == 0
    assert outbox.report()["result"] == "already_done"


@pytest.mark.parametrize("way", ["log", "trigger"])
@pytest.mark.slow
def test_the_clean_up_deletes_the_rows_of_the_poller(outbox, way):
    outbox.configure_for(log=way == "log", columns={"timestamp": None}, delete_after_ms=0)
    outbox.commit("ab")
    outbox.skip("a", later="ab")
    outbox.bridge.call("init")
    assert [row["id"] for row in outbox.report()["examples"]["skipped_by_poller"]] == ["3"]
    with Relay(outbox.bridge):
        wait_until(lambda: not outbox.keys_in_table(), 60, "the table is empty")
    assert outbox.published() == [1, 2, 3, 4, 5]
    assert outbox.bridge.end_of_call("verify").code == 0


def test_each_refusal_has_a_hint_that_works(outbox):
    outbox.sql("ALTER TABLE outbox ADD event_nr bigserial")
    columns = {"id": "event_nr"}
    outbox.commit("aaabcd")
    outbox.configure_for(log=True, columns=columns, records={"value": {"data": "body"}})
    outbox.bridge.call("init")
    assert "has ever held a record" in outbox.refusal()

    outbox.send()
    assert "only 0 of the 6 records" in outbox.refusal()

    outbox.configure_for(log=True, columns=columns, topics={"partitioner": "murmur2"})
    assert "set topics.partitioner: crc32" in outbox.refusal()

    outbox.configure_for(log=True, columns=columns)
    config = load_config(outbox.bridge.config, {})
    choices = {"past_init": False, "if_unknown": None, "quiet_period_s": 0}
    with closing(CutOverCommand(config, "orders", **choices)) as command:
        producer = outbox.producer()
        producer.produce(outbox.topic, '{"another": "service"}', "z")
        assert producer.flush(30) == 0
        command.check()
        outbox.commit("a")
        outbox.send()
        with pytest.raises(OperatorError, match="the poller is still running"):
            command.check()

    first = next(record for record in outbox.records() if record.key == b"a")
    delete_records(outbox.servers, outbox.topic, first.partition, 1)
    outbox.commit("a")
    assert "1 row has no record, but retention" in outbox.refusal()
    report = outbox.report("--if-unknown", "skip")
    expected = {"records": 7, "unmatched": 1, "published": 6, "pending": 1, "unknown": 1}
    assert _counts(report) == expected
    assert [row["id"] for row in report["examples"]["unknown"]] == ["1"]

    outbox.bridge.call("cursors", "reanchor", "--yes")
    settings = kafka_settings(config)
    retained = (r for p in range(_PARTITIONS) for r in read_partition(settings, outbox.topic, p))
    values = Counter(json.loads(record.value).get("n") for record in retained)
    assert values == Counter([None, *range(2, 9)])


@pytest.mark.slow
def test_a_compacted_topic_keeps_the_newer_state(tmp_path, database_url, kafka, app):
    settings = {"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}
    outbox = LastIdOutbox(tmp_path, database_url, kafka.bootstrap_servers, app, settings)
    outbox.configure_for(log=True, more={"topics": COMPACTED | {"compacted": outbox.topic}})
    outbox.skip("a", later="a")
    outbox.skip("b", later="c")
    outbox.bridge.call("init")

    expected = {"records": 2, "published": 2, "superseded": 1, "skipped_by_poller": 1}
    assert _counts(outbox.report()) == expected
    assert outbox.published() == [2, 3, 4]
    assert outbox.bridge.end_of_call("verify").code == 0


@pytest.mark.slow
def test_publishing_unknown_rows_restores_no_older_state(tmp_path, database_url, kafka, app):
    settings = {"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}
    outbox = LastIdOutbox(tmp_path, database_url, kafka.bootstrap_servers, app, settings)
    outbox.configure_for(log=True, more={"topics": COMPACTED | {"compacted": outbox.topic}})
    outbox.commit("aa")
    outbox.send()
    outbox.sql("UPDATE outbox SET created_at = now() + interval '1 hour' WHERE id = 1")
    outbox.bridge.call("init")

    assert outbox.report("--if-unknown", "publish")["unknown_record"] == 1
    assert outbox.published() == [1, 2]


@pytest.mark.slow
def test_an_interrupted_cut_over_is_resumed_and_a_later_repair_repeats_nothing(outbox, monkeypatch):
    outbox.configure_for(log=False, columns={"headers": ["id"]})
    outbox.skip("a", later="ab")
    outbox.commit("a")
    outbox.bridge.call("init")
    with monkeypatch.context() as patch:
        patch.setattr(CutOverCommand, "_finish", lambda *_: None)
        outbox.report()

    assert _counts(outbox.report()) == {"records": 2, "published": 2, "resumed": 2}
    outbox.drain()
    assert outbox.published() == [1, 2, 3, 4]

    outbox.bridge.call("uninstall")
    outbox.bridge.call("init")
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert outbox.published() == [1, 2, 3, 4]


def _hand_over(outbox, **columns):
    """The poller has sent rows 2 to 5, and skipped the first."""
    outbox.configure_for(log=False, columns=columns)
    outbox.skip("a", later="ab")
    outbox.commit("c")
    outbox.bridge.call("init")
    outbox.commit("a")
    outbox.send()
    assert "warning" not in outbox.cut_over("--yes").out


def _reanchor(outbox, *flags):
    """Return the exit code, and the kind and key of each difference."""
    file = outbox.bridge.config.with_name("report.jsonl")
    ended = outbox.bridge.end_of_call("cursors", "reanchor", "--yes", "--report", str(file), *flags)
    lines = map(json.loads, file.read_text().splitlines())
    return ended.code, sorted((line["kind"], line["persistence_id"]) for line in lines)


def test_a_reanchor_knows_the_rows_of_the_poller_by_their_numbers(outbox):
    _hand_over(outbox)
    outbox.commit("a")
    assert _reanchor(outbox) == (0, [("missing", "a")])
    assert outbox.published() == [1, 2, 3, 4, 5, 6]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({}, {}),
        pytest.param({"timestamp": None}, {"timestamp": None}, marks=pytest.mark.slow),
        pytest.param({}, {"headers": ["id"]}, marks=pytest.mark.slow),
        pytest.param({"headers": ["id"]}, {}, marks=pytest.mark.slow),
    ],
    ids=["no id", "no id and no time", "id added", "id removed"],
)
def test_a_new_trigger_does_not_take_the_rows_of_the_poller_for_new_ones(outbox, before, after):
    _hand_over(outbox, **before)
    outbox.drain()
    outbox.bridge.call("uninstall")
    outbox.commit("a")
    outbox.configure_for(log=False, columns=after)
    outbox.bridge.call("init")

    code, differences = _reanchor(outbox)
    assert code == 6
    assert [key for kind, key in differences if kind != "unknown_id"] == ["a"]
    assert _reanchor(outbox, "--if-unknown", "skip")[0] == 0
    outbox.drain()
    assert outbox.published() == [1, 2, 3, 4, 5, 6]
    outbox.bridge.call("acknowledge", "reanchor")  # the time without a trigger
    assert outbox.bridge.end_of_call("verify").code == 0
    assert _reanchor(outbox) == (0, [])


@pytest.mark.slow
def test_a_row_from_after_the_cut_over_is_none_of_the_deleted_ones(outbox):
    _hand_over(outbox)
    outbox.drain()
    outbox.bridge.call("uninstall")
    outbox.sql("DELETE FROM outbox")
    outbox.commit("a")
    outbox.sql("UPDATE outbox SET created_at = created_at + interval '1 minute'")
    outbox.bridge.call("init")
    code, differences = _reanchor(outbox)
    assert (code, [kind for kind, _ in differences if kind != "lost"]) == (0, ["missing"])
    assert outbox.published() == [1, 2, 3, 4, 5, 6]


def test_a_poller_is_recognized_on_a_table_with_the_columns_of_debezium(keeping):
    keeping.configure({"columns": {"id": "n", "sent": False}})
    first, _, third = keeping.write("aaa")
    keeping.connector_publishes([first, third], rewrite=lambda _: {"headers": []})
    keeping.bridge.call("init")
    assert keeping.counts("--dry-run") == {"records": 2, "published": 2, "skipped_by_poller": 1}

    keeping.connector_publishes(keeping.write("a"))
    assert "comparison" in keeping.cut_over("--dry-run", "--json").json


def test_a_relay_before_the_cut_over_is_refused_and_emptied_partitions_drop_no_row(outbox):
    outbox.configure_for(log=True)
    outbox.commit("a" * 6 + "b" * 6)
    outbox.send()
    outbox.commit("a")
    outbox.bridge.call("init")
    early = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert (early.code, "run `bridge cut-over` first" in early.err) == (6, True), early

    first = next(record for record in outbox.records() if record.key == b"a")
    delete_records(outbox.servers, outbox.topic, first.partition, 6)
    assert "start the poller until it has sent a new row" in outbox.refusal("--if-unknown", "skip")
    outbox.send()
    outbox.commit("a")
    assert outbox.report("--if-unknown", "skip")["pending"] == 1
    outbox.drain()
    settings = kafka_settings(load_config(outbox.bridge.config, {}))
    retained = (r for p in range(_PARTITIONS) for r in read_partition(settings, outbox.topic, p))
    assert sorted(json.loads(record.value)["n"] for record in retained) == list(range(7, 15))
