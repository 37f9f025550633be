"""Commands and projections on a topic that a real cleaner has compacted."""

import pytest

from tests.compaction.cleaner import COMPACTED, EAGER, compact
from tests.compaction.states import States
from tests.integration.administration import Administrator
from tests.integration.cleaning import clean_up
from tests.ops.cut_over.outbox import PARTITIONS, Outbox
from tests.services.mysql import READABLE_LOG

_TRIGGER = {"ordering": "auto", "install": "outbox"}
_ASKS = r"which event of the key is the last[\s\S]*--if-unknown publish"
_ADDED = [("a", 4), ("kept", None), ("back", 3), ("new", 1)]


def _slow(*values):
    return pytest.param(*values, marks=pytest.mark.slow)


@pytest.fixture(params=["postgresql", _slow("mariadb")])
def any_states(request, tmp_path, database_url, mysql_database, kafka, app):
    is_postgres = request.param == "postgresql"
    url = database_url if is_postgres else mysql_database("mariadb", **READABLE_LOG)
    return States(tmp_path, url, kafka.bootstrap_servers, app)


def _publish_and_compact(states):
    states.change(a=[1, 2, 3], kept=[1], gone=[1, 2, None], back=[1, None], same=[1, None, 2])
    states.drain()
    states.compact()


def _write_more(states):
    states.change(**{key: [n] for key, n in _ADDED})


def test_a_lost_slot_brings_back_no_old_state(states):
    states.start(rising=True)
    _publish_and_compact(states)
    assert states.verified() == {"superseded": 9, "compared": 3}
    states.lose_slot()
    _write_more(states)
    assert states.reanchor() == _ADDED
    assert states.projected() == states.fold


@pytest.mark.slow
@pytest.mark.parametrize("timed", [False, True])
@pytest.mark.parametrize("reinstalled", [False, True])
@pytest.mark.parametrize("journal", [{}, _TRIGGER], ids=["log", "trigger"])
def test_a_re_anchor_adds_only_newer_events(states, journal, reinstalled, timed):
    states.start(timed=timed, rising=True, **journal)
    _publish_and_compact(states)
    if reinstalled:
        states.bridge.call("uninstall")
    _write_more(states)
    assert states.reanchor() == _ADDED
    states.compact()
    assert states.reanchor() == []
    assert states.verified() == {"superseded": 12, "compared": 4}


@pytest.mark.slow
@pytest.mark.parametrize("journal", [{}, _TRIGGER], ids=["log", "trigger"])
def test_with_random_ids_the_operator_may_trust_the_tables_order(states, journal):
    states.start(**journal)
    _publish_and_compact(states)
    states.bridge.call("uninstall")
    _write_more(states)
    with pytest.raises(AssertionError, match=_ASKS):
        states.reanchor()
    assert states.reanchor("--if-unknown", "publish") == _ADDED


@pytest.mark.slow
@pytest.mark.parametrize("evidence", [None, "time", "id"])
def test_without_the_records_row_a_time_an_id_or_the_operator_decides(states, evidence):
    if evidence == "id":
        states.sql("ALTER TABLE outbox ADD n serial")
    columns = {"columns": {"id": "n", "event_id": "n"}} if evidence == "id" else {}
    states.start(timed=evidence == "time", **columns)
    states.change(a=[1])
    states.drain()
    states.sql("DELETE FROM outbox")
    states.lose_slot()
    states.change(a=[2])
    if evidence == "time":
        states.sql("UPDATE outbox SET at = at + interval '1 minute'")
    if not evidence:
        with pytest.raises(AssertionError, match=_ASKS):
            states.reanchor()
    assert states.reanchor(*() if evidence else ("--if-unknown", "publish")) == [("a", 2)]


@pytest.mark.slow
@pytest.mark.parametrize("rising", [False, True])
def test_on_mysql_only_rising_ids_show_the_order(tmp_path, logged_url, kafka, app, rising):
    states = States(tmp_path, logged_url, kafka.bootstrap_servers, app)
    states.start(rising=rising)
    _publish_and_compact(states)
    without_record = {"superseded": 9} if rising else {"superseded": 2, "unknown_order": 7}
    assert states.verified() == {**without_record, "compared": 3}
    states.bridge.call("uninstall")
    if not rising:
        with pytest.raises(AssertionError, match=_ASKS):
            states.reanchor()
    assert states.reanchor(*() if rising else ("--if-unknown", "skip")) == []


@pytest.mark.parametrize("journal", [{}, _slow(_TRIGGER)], ids=["log", "trigger"])
def test_the_clean_up_deletes_superseded_rows(states, journal):
    def move_cursors():
        states.change(last=[1])
        states.drain()

    states.start(**journal)
    _publish_and_compact(states)
    states.start(delete_after_ms=0, **journal)
    assert states.reanchor() == []  # it revokes all proofs, and compares again
    clean_up(states, move_cursors)
    assert states.sql("SELECT * FROM outbox WHERE aggregateid <> 'last'") == []


def test_a_tombstones_row_goes_only_with_the_older_rows(any_states):
    states = any_states

    def rows_after_clean_up():
        clean_up(states, lambda: (states.change(last=[1]), states.drain()))
        return len(states.sql("SELECT 1 FROM outbox WHERE aggregateid = 'gone'"))

    states.start()
    states.change(gone=[1])
    states.drain()
    states.start(delete_after_ms=0)
    states.change(gone=[2, None])
    assert rows_after_clean_up() == 2
    states.compact()
    assert states.reanchor("--if-unknown", "skip") == []
    assert rows_after_clean_up() == 0


def test_a_second_replay_does_not_pass_over_a_tombstone_that_has_gone(states):
    first, second = (f"{states.app}--replay-{n}" for n in (1, 2))
    Administrator(states.servers).create_topic(first, {"cleanup.policy": "compact"})
    states.start(rising=True)
    states.change(gone=[1])
    states.drain()
    states.bridge.run("replay", "--to", first)
    states.change(gone=[None], other=[1])
    states.drain()
    states.compact()
    assert "replay to a new topic" in states.bridge.end_of_run("replay", "--to", first).err
    assert states.bridge.end_of_run("replay", "--to", second, "--json").json["sent"] == 3


def test_a_row_that_a_poller_has_passed_over_stops_init(any_states):
    states = any_states
    states.sql("ALTER TABLE outbox ADD n serial, ADD sent boolean NOT NULL DEFAULT false")
    states.change(a=[1, 2], b=[1, 2])
    states.sql("UPDATE outbox SET sent = true WHERE n IN (2, 3)")
    with pytest.raises(AssertionError, match="would follow the newer: 'a'"):  # `init` has failed
        states.start(columns={"id": "n", "sent": "sent"})
    states.sql("UPDATE outbox SET sent = true WHERE n = 1")  # as the hint says
    states.bridge.call("init")
    states.drain()
    assert states.projected() == {"b": 2}


def test_the_clean_up_keeps_a_newer_row_that_a_filter_left_out(states):
    def rows_after_clean_up():
        clean_up(states, lambda: (states.change(last=[1]), states.drain()))
        return states.sql("SELECT payload->>'n' FROM outbox WHERE aggregateid = 'a'")

    states.start()
    states.change(a=[1])
    states.drain()
    states.configure({"topics": COMPACTED | {"exclude": ["order"]}})
    states.change(a=[2])
    states.drain()
    states.start(delete_after_ms=0)
    states.drain()
    assert "cursors reanchor" in states.bridge.end_of_call("verify", "--write-receipts").err
    assert rows_after_clean_up() == [("2",)]
    assert states.reanchor("--if-unknown", "publish") == [("a", 2)]
    assert rows_after_clean_up() == []


@pytest.mark.parametrize("name", ["json", _slow("raw"), _slow("debezium")])
def test_a_null_payload_is_a_deletion_in_each_format(states, name):
    states.start(records={"format": name})
    states.change(a=[1], b=[1])
    states.drain()
    assert states.projected() == {"a": 1, "b": 1}
    states.change(a=[None])
    states.drain()
    assert (states.records()[-1].value, states.projected()) == (None, {"b": 1})
    assert states.bridge.verify()["result"] == "agree"
    assert states.reanchor() == []


@pytest.mark.parametrize("ordering", ["wal", _slow("auto")])
def test_a_cut_over_publishes_only_newer_events(tmp_path, database_url, kafka, app, ordering):
    outbox = Outbox(tmp_path, database_url, kafka.bootstrap_servers, app, keeps_rows=True)
    for setting in {**EAGER, "cleanup.policy": "compact"}.items():
        Administrator(outbox.servers).set_topic(outbox.topic, *setting)
    outbox.configure({"ordering": ordering}, topics={"compacted": outbox.topic})
    old = outbox.write("aaddoo")
    outbox.bridge.call("init")
    outbox.connector_publishes([*old, *outbox.write("aaddg"), *outbox.write("g", empty=True)])
    compact(outbox.servers, outbox.topic, PARTITIONS)
    pending = [*outbox.write("an"), *outbox.write("o", empty=True)]
    assert outbox.counts()["pending"] == len(pending)
    own = [h for h in (dict(one.headers()) for one in outbox.consumed()) if "ce_id" in h]
    assert sorted(h["id"].decode() for h in own) == sorted(event.id for event in pending)
    assert outbox.bridge.verify()["result"] == "agree"
