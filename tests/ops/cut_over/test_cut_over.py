"""`bridge cut-over` on real servers, with a plain producer in Debezium's place."""

from collections import Counter

import pytest
from sqlalchemy import text

from bridge.config import load_config
from bridge.ops.cut_over.command import CutOverCommand
from bridge.ops.verify.watch import VerifyWatcher
from bridge.reconcile import retention
from bridge.reconcile.verification.report import FindingKind
from tests.integration.purging import purge_all
from tests.ops.cut_over.outbox import Event, Outbox

_A, _B = "a", "d"
"""Aggregates in partitions 0 and 1."""
_BOTH = _A + _B


class _KilledError(BaseException):
    pass


def test_the_two_aggregates_are_in_different_partitions():
    assert [Event("", name, None, 0).partition for name in _BOTH] == [0, 1]


def _killed_with_one_partition_behind(outbox):
    """The connector has repeated two records, aborted two, and left four events unpublished."""
    old = outbox.write(_BOTH * 2)
    outbox.bridge.call("init")
    new = outbox.write(_BOTH * 4)
    outbox.connector_publishes([*old, *new[:2], *new[:2], new[2], new[4]])
    outbox.connector_publishes([new[3], new[6]], abort=True)
    return [*old, *new[:2], *new]


@pytest.mark.parametrize("keeps_rows", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_on_postgresql(tmp_path, database_url, kafka, app, keeps_rows):
    outbox = Outbox(tmp_path, database_url, kafka.bootstrap_servers, app, keeps_rows=keeps_rows)
    _assert_only_pending_events_are_published(outbox)


@pytest.mark.parametrize("keeps_rows", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_on_mariadb_and_mysql(tmp_path, mysql_url, kafka, app, keeps_rows):
    outbox = Outbox(tmp_path, mysql_url, kafka.bootstrap_servers, app, keeps_rows=keeps_rows)
    _assert_only_pending_events_are_published(outbox)


@pytest.mark.parametrize("keeps_rows", [False, True])
def test_from_the_wal(tmp_path, database_url, kafka, app, keeps_rows):
    outbox = Outbox(tmp_path, database_url, kafka.bootstrap_servers, app, keeps_rows=keeps_rows)
    outbox.configure({"ordering": "wal"})
    _assert_only_pending_events_are_published(outbox)


@pytest.mark.parametrize("keeps_rows", [False, True])
def test_from_the_binary_log(tmp_path, logged_url, kafka, app, keeps_rows):
    outbox = Outbox(tmp_path, logged_url, kafka.bootstrap_servers, app, keeps_rows=keeps_rows)
    outbox.configure({"ordering": "binlog"})
    _assert_only_pending_events_are_published(outbox)


def _assert_only_pending_events_are_published(outbox):
    keeps_rows = outbox.keeps_rows
    expected = _killed_with_one_partition_behind(outbox)
    outbox.expire(0, 1)

    published = 4 + 3 * keeps_rows
    plan = {"records": 9, "repetitions": 2, "published": published, "pending": 4}
    assert outbox.counts() == plan | ({"skipped": 1} if keeps_rows else {})
    expected += outbox.write(_BOTH)
    assert outbox.drain().code == 0

    outbox.assert_delivered(expected)
    report = outbox.bridge.verify()
    rows_left = published + 1 if keeps_rows else 0  # the relay has purged the copies
    assert (report["foreign"], report["before_cut_over"]) == (9, rows_left)
    assert (report["expired"], report["coverage"]["complete"]) == (0, False)


def test_other_commands_name_it_and_a_dry_run_changes_nothing(deleting):
    expected = _killed_with_one_partition_behind(deleting)
    for command in (["relay", "--until-caught-up"], ["cursors", "reanchor", "--yes"], ["verify"]):
        ended = deleting.bridge.end_of_call(*command)
        assert (ended.code != 0, "`bridge cut-over`" in ended.out + ended.err) == (True, True), (
            ended
        )

    dry = deleting.cut_over("--dry-run")
    assert "4  events not published by the connector" in dry.out
    assert dry.out.endswith("nothing was changed\n")
    assert "no cursor" in deleting.bridge.call("cursors", "show")

    assert deleting.cut_over().out.endswith("done: start the relays\n")
    assert deleting.cut_over("--json").json == {"journal": "orders", "result": "already_done"}
    deleting.bridge.call("cursors", "reanchor", "--yes")
    deleting.assert_delivered(expected)


def test_a_connector_that_stopped_before_init_is_refused_until_it_has_caught_up(deleting):
    old = deleting.write(_BOTH * 2)
    deleting.bridge.call("init")
    new = deleting.write(_BOTH * 2)
    deleting.connector_publishes([old[0], old[1], old[2], new[0]])  # old[3] has no row
    assert f"after `bridge init` to {deleting.topic}[1], so" in deleting.refusal()

    deleting.connector_publishes([old[3], new[1]])
    assert deleting.counts()["pending"] == 2
    deleting.assert_delivered()


@pytest.mark.slow
def test_an_idle_partition_needs_a_confirmation(deleting):
    deleting.connector_publishes(deleting.write(_BOTH))
    deleting.bridge.call("init")
    deleting.connector_publishes(deleting.write(_A))
    deleting.write(_BOTH)
    assert "--past-init" in deleting.refusal("--dry-run")
    assert deleting.counts("--past-init")["pending"] == 2
    deleting.assert_delivered()


@pytest.mark.slow
def test_kept_rows_make_up_for_a_connector_that_stopped_before_init(keeping):
    keeping.configure(relay={"shards": 2})
    keeping.connector_publishes(keeping.write(_BOTH * 3)[:3])
    keeping.bridge.call("init")
    keeping.write(_BOTH)
    assert keeping.counts() == {"records": 3, "published": 3, "pending": 5}
    keeping.assert_delivered()


_NUMBERED = {"columns": {"sequence_nr": "n"}}


@pytest.mark.parametrize(
    ("database", "mysql_product", "ordering", "columns", "old_rows"),
    [
        pytest.param(*case, marks=marks)
        for *case, marks in (
            ("database_url", None, "snapshot", {}, "unidentified", ()),
            ("database_url", None, "snapshot", _NUMBERED, "before_cut_over", pytest.mark.slow),
            ("database_url", None, "wal", {}, "before_start", pytest.mark.slow),
            ("mysql_url", "mariadb", "gaps", {}, "before_cut_over", ()),
            ("mysql_url", "mysql", "gaps", {}, "before_cut_over", pytest.mark.slow),
            ("logged_url", "mariadb", "binlog", {}, "before_start", pytest.mark.slow),
            ("logged_url", "mysql", "binlog", {}, "before_start", pytest.mark.slow),
        )
    ],
)
@pytest.mark.usefixtures("mysql_product")
def test_start_now_leaves_out_old_rows_but_no_pending_event(
    request, tmp_path, kafka, app, database, ordering, columns, old_rows
):
    """Where the cut-over can read the old rows, it skips them itself."""
    url = request.getfixturevalue(database)
    outbox = Outbox(tmp_path, url, kafka.bootstrap_servers, app, keeps_rows=True)
    outbox.configure({"start": "now", "ordering": ordering} | columns)
    outbox.write(_BOTH)  # the connector took no snapshot
    outbox.bridge.call("init")
    new = outbox.write(_BOTH * 2)
    outbox.connector_publishes(new[:2])
    skipped = {"skipped": 2} if old_rows == "before_cut_over" else {}
    assert outbox.counts() == {"records": 2, "published": 2, "pending": 2} | skipped
    new += outbox.write(_A)
    assert outbox.drain().code == 0
    outbox.assert_delivered(new)
    report = outbox.bridge.verify()
    counts = Counter({"before_cut_over": 2}) + Counter({old_rows: 2})
    assert {key: report[key] for key in counts} == counts


@pytest.mark.slow
def test_a_start_from_the_beginning_is_refused_if_init_has_left_out_rows(keeping):
    keeping.configure({"start": "now"})
    keeping.write(_BOTH)
    keeping.bridge.call("init")
    keeping.connector_publishes(keeping.write(_BOTH))
    keeping.configure()
    ended = keeping.cut_over()
    assert (ended.code, "ran with `start: now`" in ended.err) == (3, True)


def test_retention_that_has_passed_init_needs_a_decision(deleting):
    deleting.bridge.call("init")
    deleting.connector_publishes(deleting.write(_BOTH * 3)[:4])
    deleting.expire(0, 1)
    assert "1 event from after `bridge init` has no record" in deleting.refusal()
    counts = deleting.counts("--if-unknown", "skip")
    assert counts == {"records": 3, "published": 3, "pending": 2, "unknown": 1}
    deleting.assert_delivered()

    deleting.expire(0, 3)  # also the relay's first record
    report = deleting.bridge.verify()
    assert (report["before_cut_over"], report["expired"], report["foreign"]) == (4, 1, 2)


def test_a_transaction_that_commits_after_later_ones_is_not_lost(deleting):
    deleting.connector_publishes(deleting.write(_BOTH * 2))
    deleting.expire(0, 1)
    deleting.bridge.call("init")
    with deleting.engine.connect() as first, deleting.engine.connect() as second:
        slow = [deleting.insert(first, _A), deleting.insert(second, _B)]
        deleting.connector_publishes(deleting.write(_BOTH))
        first.commit()
        assert deleting.counts()["pending"] == 1
        second.commit()
    deleting.written += slow
    assert deleting.drain().code == 0
    deleting.assert_delivered()
    deleting.bridge.verify()


def test_a_running_connector_is_detected_before_during_and_after(deleting, monkeypatch):
    deleting.bridge.call("init")
    events = deleting.write(_BOTH * 3)
    deleting.connector_publishes(events[:2])

    def refusal_if_it_writes_before(step, event):
        original = getattr(CutOverCommand, step)

        def write_first(*arguments):
            deleting.connector_publishes([event])
            return original(*arguments)

        with monkeypatch.context() as patch:
            patch.setattr(CutOverCommand, step, write_first)
            return deleting.refusal()

    assert "the connector is still running" in refusal_if_it_writes_before("check", events[2])
    assert "no cursor" in deleting.bridge.call("cursors", "show")
    assert "events may be duplicated" in refusal_if_it_writes_before("_publish", events[3])
    assert deleting.counts() == {"records": 4, "published": 3, "resumed": 2, "duplicated": 1}

    deleting.connector_publishes(deleting.write(_A))
    ended = deleting.bridge.end_of_call("verify", "--json")
    assert (ended.code, ended.json["unexpected"]) == (1, 1)
    assert deleting.counts()["published"] == 4
    assert len(deleting.consumed()) == len(deleting.written) + 1


@pytest.mark.slow
def test_an_interrupted_command_keeps_relays_out_and_resumes(deleting, monkeypatch):
    deleting.configure(relay={"shards": 2})
    expected = _killed_with_one_partition_behind(deleting)
    commit = CutOverCommand._commit
    for allowed in (1, 2, 3):  # after the first cursor; after publishing; before the last cursor
        calls = iter(range(allowed))

        def commit_or_die(*arguments, calls=calls):
            if next(calls, None) is None:
                raise _KilledError
            commit(*arguments)

        with monkeypatch.context() as patch:
            patch.setattr(CutOverCommand, "_commit", commit_or_die)
            with pytest.raises(_KilledError):
                deleting.cut_over()
        expected += deleting.write(_BOTH)
        if allowed == 2:
            for ended in (
                deleting.drain(),
                deleting.bridge.end_of_call("cursors", "reanchor", "--yes"),
            ):
                assert (ended.code, "`bridge cut-over`" in ended.err) == (6, True), ended

    assert deleting.counts()["pending"] == 2
    deleting.assert_delivered(expected)
    deleting.bridge.verify()


def test_records_that_cannot_be_matched_are_refused(deleting):
    deleting.bridge.call("init")
    assert "has ever held a record" in deleting.refusal()

    events = deleting.write(_BOTH)
    deleting.connector_publishes(events, key='"{}"')
    assert "the connector's key converter" in deleting.refusal()

    deleting.connector_publishes(deleting.write(_A), rewrite=lambda _: {"headers": []})
    assert "has no header id" in deleting.refusal()

    deleting.configure(
        {"ordering": "gaps", "install": "none", "columns": {"id": "n", "sequence_nr": "n"}}
    )
    ended = deleting.cut_over()
    assert (ended.code, "use `install: outbox`" in ended.err) == (3, True), ended


def test_an_id_that_two_events_share_is_refused(deleting):
    deleting.bridge.call("init")
    first, _ = events = deleting.write(_BOTH)
    deleting.connector_publishes(events)
    with deleting.engine.begin() as db:
        db.execute(
            text("INSERT INTO outbox VALUES (:id, 'order', 'a', 't', '{}', 9)"), {"id": first.id}
        )
    assert "has the id of an earlier event" in deleting.refusal()


def test_an_installation_that_has_not_recorded_its_last_event_must_be_repeated(deleting):
    deleting.bridge.call("init")
    deleting.connector_publishes(deleting.write(_BOTH))
    with deleting.engine.begin() as db:  # as version 0.1.0 leaves it
        db.execute(text("DELETE FROM bridge_state WHERE key = 'copied_by_init'"))
    deleting.bridge.call("init")
    assert "run `bridge uninstall --drop-events` and `bridge init`" in deleting.refusal()

    deleting.bridge.call("uninstall", "--drop-events")
    deleting.bridge.call("init")
    deleting.connector_publishes(deleting.write(_BOTH))
    assert deleting.counts("--dry-run") == {"records": 4, "published": 2}


def test_a_journal_that_a_relay_has_published_is_refused(deleting):
    deleting.bridge.call("init")
    events = deleting.write(_BOTH)
    assert deleting.drain().code == 0
    deleting.connector_publishes(events)
    assert "it has cursors already" in deleting.refusal()


@pytest.mark.slow
def test_a_table_with_sequence_numbers_is_cut_over_from_the_wal(keeping):
    keeping.configure({"ordering": "wal", "columns": {"sequence_nr": "n"}})
    try:
        expected = _killed_with_one_partition_behind(keeping)
        keeping.expire(0, 1)
        counts = keeping.counts()
        assert (counts["published"], counts["skipped"], counts["pending"]) == (7, 1, 4)
        expected += keeping.write(_BOTH)
        assert keeping.drain().code == 0
        keeping.assert_delivered(expected)
        assert keeping.bridge.verify()["coverage"]["compared"] == 6
    finally:
        keeping.bridge.call("uninstall")


def _drop_events(outbox, aggregates, **sections):
    """Move the cursor past new events without publishing them."""
    outbox.configure(topics={"exclude": ["order"]}, **sections)
    outbox.write(aggregates)
    assert outbox.drain().code == 0
    outbox.configure(**sections)


def _missing(outbox):
    found = outbox.bridge.end_of_call("verify", "--json").json
    assert [found[kind] for kind in ("duplicated", "inverted", "unexpected", "changed")] == [0] * 4
    return [(one["persistence_id"], one["detail"]) for one in found["examples"].get("missing", ())]


def test_verify_still_fails_afterwards_with_json_keys_and_tombstones(keeping, monkeypatch):
    records = {"format": "debezium", "debezium": {"key_converter": "json", "tombstones": True}}
    keeping.configure(records=records)
    keeping.bridge.call("init")
    aggregates = "abcdefgh"
    keeping.connector_publishes(keeping.write(aggregates), key='"{}"')
    keeping.write(aggregates, empty=True)
    assert keeping.counts()["pending"] == 8
    keeping.assert_delivered()
    with VerifyWatcher(load_config(keeping.bridge.config, {}), "orders", 0.5) as watcher:
        assert watcher.round().report.clean
        keeping.write(aggregates)
        assert keeping.drain().code == 0
        assert watcher.round().report.clean
        _drop_events(keeping, "x", records=records)
        assert watcher.round().report.count(FindingKind.MISSING) == 1
    assert _missing(keeping) == [("x", None)]

    # Only its number shows that x is newer than the records that are deleted now.
    monkeypatch.setattr(retention, "CLOCK_SKEW_MS", 0)
    for partition in (0, 1):
        tombstone = next(
            r for r in keeping.consumed() if (r.partition(), r.value()) == (partition, None)
        )
        keeping.expire(partition, tombstone.offset() + 1)
    assert _missing(keeping) == [("x", None)]


@pytest.mark.slow
def test_reanchor_after_a_purge_repeats_neither_producers_events(keeping):
    expected = _killed_with_one_partition_behind(keeping)
    keeping.counts()
    keeping.expire(0, 3)
    purge_all(keeping.bridge.config)
    assert keeping.bridge.verify()["coverage"]["compared"] == 4
    assert "journal and topics agree" in keeping.bridge.call("cursors", "reanchor", "--yes")
    keeping.assert_delivered(expected)
