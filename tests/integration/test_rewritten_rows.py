"""A row whose payload was changed is still its record's event. A row with a reused id is not."""

import json

import pytest

from bridge.config import load_config
from bridge.kafka.consume.tail import read_partition
from bridge.kafka.factory import kafka_settings
from tests.integration import backups
from tests.integration.administration import Administrator
from tests.integration.cleaning import left_by_clean_up
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.ops.cut_over.outbox import delete_records
from tests.services.ports import reserve_port

_REWRITE = "UPDATE outbox SET body = CONCAT(body, ' ')"
_UNTIMED = {"timestamp": None}


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


def _publish(outbox, *keys, log=True, columns=None, **journal):
    outbox.configure_for(log=log, columns={"sent": False, **(columns or {})}, **journal)
    outbox.bridge.call("init")
    outbox.add(*keys)
    outbox.bridge.call("relay", "--until-caught-up")


def _reanchor(outbox, *flags):
    """Return how the command has ended, and the kind and key of each line of its report."""
    file = outbox.bridge.config.with_name("report.jsonl")
    outbox.bridge.call("init")
    ended = outbox.bridge.end_of_call(
        "cursors", "reanchor", "--yes", "--drop-events", "--report", str(file), *flags
    )
    lines = map(json.loads, file.read_text().splitlines())
    return ended, sorted((line["kind"], line["persistence_id"]) for line in lines)


def _lose_track(outbox, *, log):
    if log:
        backups.lose_log(outbox)
    else:
        outbox.bridge.call("uninstall", "--drop-events")


@pytest.mark.sampled
@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
@pytest.mark.slow_cases("mariadb-trigger")
def test_a_reanchor_publishes_no_rewritten_row_again(outbox, log):
    _publish(outbox, "a", "b", log=log, columns={"headers": ["id"]})
    outbox.sql(_REWRITE)
    _lose_track(outbox, log=log)
    outbox.add("a")
    ended, report = _reanchor(outbox)
    assert ended.code == 0, ended.err
    assert [key for kind, key in report if kind != "rewritten"] == ["a"]
    assert outbox.consumed() == outbox.written


@pytest.mark.slow
@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
def test_without_a_time_the_operator_decides_about_rewritten_rows(outbox, log):
    _publish(outbox, "a", "b", log=log, columns=_UNTIMED)
    outbox.sql(_REWRITE)
    _lose_track(outbox, log=log)
    outbox.add("c")
    ended, report = _reanchor(outbox)
    assert (ended.code, "--if-unknown skip" in ended.err) == (6, True)
    assert report == [("missing", "c"), ("unknown_id", "a"), ("unknown_id", "b")]
    assert _reanchor(outbox, "--if-unknown", "skip")[0].code == 0
    assert outbox.consumed() == outbox.written


@pytest.mark.slow
def test_by_number_takes_the_event_id_for_proof(outbox):
    _publish(outbox, "a", columns=_UNTIMED)
    outbox.sql(_REWRITE)
    backups.lose_log(outbox)
    ended, report = _reanchor(outbox, "--by-number")
    assert (ended.code, report, outbox.consumed()) == (0, [], {"a": [0]})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "consumed"),
    [
        ("message_key = 'b'", {"a": [0], "b": [0]}),
        ("id = id + 1", {"a": [0, 0]}),
        ("body = CONCAT(body, ' '), created_at = created_at + INTERVAL '1' MINUTE", {"a": [0, 0]}),
    ],
    ids=["key", "id", "payload and time"],
)
def test_a_row_that_an_update_has_made_another_is_a_new_event(outbox, change, consumed):
    _publish(outbox, "a")
    outbox.sql(f"UPDATE outbox SET {change}")
    backups.lose_log(outbox)
    assert _reanchor(outbox)[0].code == 0
    assert outbox.consumed() == consumed


@pytest.mark.sampled
@pytest.mark.parametrize("timed", [True, False])
@pytest.mark.slow_cases("postgresql-True")
def test_a_row_with_a_reused_id_is_a_new_event(outbox, timed):
    _publish(outbox, "a", columns={} if timed else _UNTIMED)
    outbox.sql(f"TRUNCATE outbox{' RESTART IDENTITY' if outbox.is_postgres else ''}")
    outbox.add("a")
    backups.lose_log(outbox)
    ended, report = _reanchor(outbox)
    assert (ended.code, report) == (
        (0, [("missing", "a")]) if timed else (6, [("unknown_id", "a")])
    )
    if not timed:
        assert _reanchor(outbox, "--if-unknown", "publish")[0].code == 0
    assert outbox.consumed() == {"a": [0, 1]}


@pytest.mark.slow
def test_a_rewritten_row_that_the_log_still_has_is_published_once(outbox):
    _publish(outbox, "a")
    outbox.add("b")
    outbox.sql(_REWRITE)
    assert _reanchor(outbox)[0].code == 0
    assert outbox.consumed() == outbox.written


@pytest.mark.sampled
@pytest.mark.slow_cases("mariadb")
def test_a_wider_filter_gets_the_rewritten_rows_of_the_backfill(outbox):
    outbox.add("a")
    _publish(outbox, "a", topics={"exclude": [outbox.topic]})
    outbox.sql(_REWRITE)
    outbox.configure_for(log=True, columns={"sent": False})
    ended, report = _reanchor(outbox)
    assert (ended.code, report) == (0, [("missing", "a")] * 2), ended.err
    assert outbox.consumed() == outbox.written


@pytest.mark.slow
def test_a_reanchor_publishes_a_row_that_was_rewritten_before_the_backfill(outbox):
    outbox.add("a")
    outbox.configure_for(log=True, columns={"sent": False})
    outbox.bridge.call("init")
    outbox.sql(_REWRITE)
    outbox.add("b")
    assert "backfill_rows_missing" in outbox.bridge.end_of_run("relay", "--until-caught-up").err
    ended, report = _reanchor(outbox)
    assert (ended.code, report) == (0, [("missing", "a")]), ended.err
    assert outbox.consumed() == outbox.written


@pytest.mark.slow
def test_rows_that_share_an_event_id_are_not_taken_for_one(outbox):
    outbox.sql("ALTER TABLE outbox ADD cause char(32) DEFAULT '0123456789abcdef0123456789abcdef'")
    _publish(outbox, "a", columns={**_UNTIMED, "event_id": "cause"})
    outbox.add("a")
    backups.lose_log(outbox)
    assert _reanchor(outbox)[0].code == 0
    assert outbox.consumed() == {"a": [0, 1]}


@pytest.mark.sampled
@pytest.mark.parametrize("timed", [True, False])
def test_verify_gives_a_rewritten_row_a_receipt_only_on_proof(outbox, timed):
    _publish(outbox, "a", columns={} if timed else _UNTIMED, delete_after_ms=0)
    outbox.sql(_REWRITE)
    report = outbox.bridge.end_of_call("verify", "--write-receipts", "--json").json
    [changed] = report["examples"]["changed"]
    assert ("--if-unknown" in changed["detail"]) is not timed
    assert left_by_clean_up(outbox) == ([] if timed else ["a"])


def _drop_trigger(outbox):
    outbox.sql(f"DROP TRIGGER bridge_outbox_copy{' ON outbox' * outbox.is_postgres}")


def _refused_repair(outbox):
    ended = outbox.bridge.end_of_call("init")
    assert (ended.code != 0, "`accept_risks: [rewritten-rows]`" in ended.err) == (True, True)
    return ended.err


@pytest.mark.sampled
@pytest.mark.parametrize("columns", [{"headers": ["id"]}, {}], ids=["by id", "by time"])
def test_the_repair_of_a_trigger_publishes_no_rewritten_row_again(outbox, columns):
    _publish(outbox, "a", log=False, columns=columns)
    outbox.sql(_REWRITE)
    _drop_trigger(outbox)
    outbox.add("a", "b")
    assert "may publish 1 published row again" in _refused_repair(outbox)
    outbox.bridge.call("uninstall", "--drop-events")
    ended, _ = _reanchor(outbox)
    if not columns:
        assert (ended.code, "--if-unknown skip" in ended.err) == (6, True)
        ended, _ = _reanchor(outbox, "--if-unknown", "skip")
    assert (ended.code, outbox.consumed()) == (0, outbox.written)


@pytest.mark.sampled
@pytest.mark.parametrize("columns", [{}, _UNTIMED], ids=["timed", "untimed"])
@pytest.mark.parametrize("start", ["beginning", "now"])
def test_the_repair_of_a_trigger_copies_no_unpublished_row_again(outbox, columns, start):
    outbox.configure_for(log=False, columns={"sent": False, **columns}, start=start)
    outbox.bridge.call("init")
    outbox.bridge.call("relay", "--until-caught-up")
    outbox.add("a")
    outbox.bridge.call("relay", "--until-caught-up")
    outbox.sql("DELETE FROM outbox")
    outbox.add("b")
    outbox.sql(_REWRITE)
    _drop_trigger(outbox)
    outbox.add("c")
    refusal = _refused_repair(outbox)
    assert "may publish 1 changed row twice" in refusal
    assert ("Set `start: beginning`" in refusal) is (start == "now")
    outbox.configure_for(log=False, columns={"sent": False, **columns})
    outbox.bridge.call("uninstall", "--drop-events")
    assert _reanchor(outbox)[0].code == 0
    assert outbox.consumed() == outbox.written


def _expire(outbox):
    for partition in range(4):
        delete_records(outbox.servers, outbox.topic, partition, -1)


def _retained_keys(outbox):
    settings = kafka_settings(load_config(outbox.bridge.config, {}))
    return [r.key for p in range(4) for r in read_partition(settings, outbox.topic, p)]


def _add_later(outbox, key):
    """Add a row that is dated after all commits, by more than the clocks may differ."""
    outbox.add(key)
    later = "created_at = created_at + INTERVAL '1' MINUTE"
    outbox.sql(f"UPDATE outbox SET {later} WHERE message_key = '{key}'")


def _drop_copy_table(outbox):
    schema = "SELECT table_schema FROM information_schema.tables WHERE table_name = 'bridge_outbox'"
    outbox.sql(f"DROP TABLE {f'{outbox.sql(schema)[0][0]}.' * outbox.is_postgres}bridge_outbox")


@pytest.mark.sampled
@pytest.mark.parametrize("columns", [{}, _UNTIMED], ids=["timed", "untimed"])
@pytest.mark.slow_cases("postgresql-timed")
def test_the_repair_of_a_copy_table_publishes_no_row_again(outbox, columns):
    _publish(outbox, "a", log=False, columns=columns)
    _drop_copy_table(outbox)
    assert "1 published row again, because the copy table is gone" in _refused_repair(outbox)
    outbox.bridge.call("uninstall", "--drop-events")
    outbox.add("b")
    decision = ("--if-unknown", "skip") if columns else ()
    assert _reanchor(outbox, *decision)[0].code == 0
    assert outbox.consumed() == outbox.written


@pytest.mark.sampled
@pytest.mark.parametrize("damage", [_drop_trigger, _drop_copy_table])
def test_a_repair_does_not_guess_about_a_row_whose_record_has_expired(outbox, damage):
    _publish(outbox, "a", log=False)
    _expire(outbox)
    outbox.sql(_REWRITE)
    damage(outbox)
    assert "the topics " in _refused_repair(outbox)
    outbox.bridge.call("uninstall", "--drop-events")
    _add_later(outbox, "b")
    assert _reanchor(outbox, "--if-unknown", "skip")[0].code == 0
    assert _retained_keys(outbox) == [b"b"]


@pytest.mark.slow
def test_expired_records_are_no_risk_for_rows_that_are_newer(outbox):
    _publish(outbox, "a", log=False)
    _expire(outbox)
    outbox.sql("DELETE FROM outbox")
    _drop_trigger(outbox)
    _add_later(outbox, "a")
    assert _reanchor(outbox)[0].code == 0
    assert _retained_keys(outbox) == [b"a"]


@pytest.mark.slow
def test_a_repair_does_not_guess_about_a_row_that_a_cut_over_has_left_out(outbox):
    Administrator(outbox.servers).create_topic(outbox.topic, {}, partitions=4)
    outbox.add("a")
    outbox.poll(outbox.producer(partitioner="murmur2_random"))
    outbox.configure_for(log=False, columns={"sent": False, "headers": ["id"]})
    outbox.bridge.call("init")
    outbox.bridge.call("cut-over", "--yes", "--quiet-period", "0")
    outbox.sql(_REWRITE)
    _drop_trigger(outbox)
    assert "may publish 1 row again" in _refused_repair(outbox)
    outbox.bridge.call("uninstall", "--drop-events")
    outbox.add("b")
    assert _reanchor(outbox, "--if-unknown", "skip")[0].code == 0
    assert outbox.consumed() == outbox.written


@pytest.mark.slow
def test_a_repair_does_not_guess_about_a_row_that_compaction_may_have_removed(outbox):
    more = {"topics": {"compacted": [outbox.topic]}}
    _publish(outbox, "a", log=False, more=more, accept_risks=["insert-order"])
    _drop_trigger(outbox)
    outbox.add("a")
    outbox.sql("UPDATE outbox SET created_at = created_at - INTERVAL '1' HOUR WHERE id = 2")
    assert "may publish 1 row again" in _refused_repair(outbox)
    outbox.bridge.call("uninstall", "--drop-events")
    ended, report = _reanchor(outbox)
    assert (ended.code, report) == (0, [("missing", "a")])  # its id follows the published row's
    assert outbox.consumed() == outbox.written


@pytest.mark.sampled
@pytest.mark.parametrize("is_rewritten", [True, False], ids=["rewritten", "missed"])
def test_without_an_id_or_a_time_the_operator_decides_about_a_repair(outbox, is_rewritten):
    _publish(outbox, "a", log=False, columns=_UNTIMED)
    _drop_trigger(outbox)
    if is_rewritten:
        outbox.sql(_REWRITE)
    else:
        outbox.sql("DELETE FROM outbox")
        outbox.add("a")
    assert "may publish 1 row again" in _refused_repair(outbox)

    if is_rewritten:
        outbox.bridge.call("uninstall", "--drop-events")
        ended, _ = _reanchor(outbox, "--if-unknown", "skip")
    else:
        columns = {"sent": False, **_UNTIMED}
        outbox.configure_for(log=False, columns=columns, accept_risks=["rewritten-rows"])
        ended, _ = _reanchor(outbox)
    assert (ended.code, outbox.consumed()) == (0, outbox.written)


@pytest.mark.slow
@pytest.mark.parametrize("columns", [{}, {**_UNTIMED, "headers": ["id"]}], ids=["by time", "by id"])
def test_rows_that_were_only_missed_are_no_risk(outbox, columns):
    _publish(outbox, "a", "b", log=False, columns=columns)
    outbox.sql("DELETE FROM outbox WHERE message_key = 'a'")
    outbox.add("b", "c")
    outbox.sql("DELETE FROM outbox WHERE message_key = 'c'")
    _drop_trigger(outbox)
    outbox.add("a", "b")
    assert _reanchor(outbox)[0].code == 0
    assert outbox.consumed() == outbox.written


@pytest.mark.slow
def test_a_repair_with_a_lost_cursor_names_the_way_on(outbox):
    _publish(outbox, "a", log=False)
    _drop_trigger(outbox)
    outbox.add("b")
    kafka, cursors = Administrator(outbox.servers), f"{outbox.app}--orders--cursors"
    kafka.empty_topic(cursors)
    assert "delete it and run `bridge cursors reanchor`" in _refused_repair(outbox)
    kafka.delete_topic(cursors)
    assert "bridge init" in outbox.bridge.end_of_call("cursors", "reanchor", "--yes").err
    assert _reanchor(outbox)[0].code == 0
    assert outbox.consumed() == outbox.written


@pytest.mark.slow
def test_a_repair_that_cannot_read_the_topics_needs_consent(outbox, request):
    _publish(outbox, "a", log=False)
    _drop_trigger(outbox)
    outbox.add("b")
    port = reserve_port()
    request.addfinalizer(port.release)
    servers, outbox.servers = outbox.servers, f"127.0.0.1:{port.number}"
    outbox.configure_for(log=False, columns={"sent": False})
    assert "where it can read the topics" in _refused_repair(outbox)
    outbox.configure_for(log=False, columns={"sent": False}, accept_risks=["rewritten-rows"])
    outbox.bridge.call("init")
    outbox.servers = servers
    outbox.configure_for(log=False, columns={"sent": False})
    assert _reanchor(outbox)[0].code == 0
    assert outbox.consumed() == outbox.written
