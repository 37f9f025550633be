"""`verify` and `cursors reanchor` on topics whose first records are gone."""

import time

import pytest

from bridge.cli.entry_point import run
from bridge.config import load_config
from bridge.ops.reanchor.reanchorer import Reanchorer
from bridge.ops.verify.watch import VerifyWatcher
from bridge.reconcile.verification.report import FindingKind
from tests.kafka.test_contract import read_committed
from tests.ops.cut_over.outbox import delete_records

_MINUTE_MS = 60_000


@pytest.fixture
def trimmed(foreign_shop):
    """Retention has deleted gone/1 to gone/3 and a/1. Retained are a/2, a/3 and b/1."""
    shop = foreign_shop
    shop.configure({"layout": "actor-ts"}, {"partitions": 1})
    shop.init()
    shop.append("gone", 1, 3)
    shop.append("a", 1, 3)
    shop.relay()
    shop.append("b", 1, 1)
    shop.relay()
    delete_records(shop.servers, shop.topic(), 0, 4)
    return shop


def _bypass_trigger(shop, pid, number, time_ms=1_700_000_000_000):
    shop.sql("INSERT INTO events VALUES (%s, %s, '{}', 'red', %s)", [pid, number, time_ms])
    shop.sql(
        "DELETE FROM bridge_outbox WHERE persistence_id = %s AND sequence_nr = %s", [pid, number]
    )


def _soon_ms():
    return time.time_ns() // 1_000_000 + _MINUTE_MS


def _missing(shop):
    examples = shop.verify(1)["examples"]["missing"]
    return [(one["persistence_id"], one["sequence_nr"]) for one in examples]


def test_deleted_records_are_no_difference_and_no_agreement(trimmed):
    assert trimmed.differences(0) == {"expired": 4}
    assert run(["-c", str(trimmed.file), "verify"]) == 0
    assert trimmed.capsys.readouterr().out.endswith(
        "agree in the 3 records that were compared; not compared: 4 expired\n"
    )


def test_a_record_after_a_retained_one_of_its_entity_is_missing(trimmed):
    _bypass_trigger(trimmed, "a", 4)
    assert _missing(trimmed) == [("a", 4)]


def test_an_event_newer_than_the_oldest_retained_commit_is_missing(trimmed):
    _bypass_trigger(trimmed, "c", 1, _soon_ms())
    assert _missing(trimmed) == [("c", 1)]


def test_an_event_newer_than_the_retained_ones_may_have_been_published_before_them(foreign_shop):
    shop = foreign_shop
    shop.configure({"layout": "actor-ts"}, {"partitions": 1})
    shop.init()
    now_ms = time.time_ns() // 1_000_000
    shop.sql("INSERT INTO events VALUES ('new', 1, '{}', 'red', %s)", [now_ms])
    shop.append("imported", 1, 300)
    shop.relay()
    delete_records(shop.servers, shop.topic(), 0, 1)
    assert shop.differences(0) == {"expired": 1}

    _bypass_trigger(shop, "old", 1)  # two events lack a record, and only one record was deleted
    assert shop.differences(1) == {"expired": 1, "missing": 1}


def test_watching_finds_a_new_event_missing_whatever_its_time(shop):
    shop.configure(topics={"partitions": 1})
    shop.append("a", 1, 5)
    shop.relay()
    delete_records(shop.servers, shop.topic(), 0, 6)
    with VerifyWatcher(load_config(shop.file, {}), "orders", 0) as watcher:
        assert watcher.round().report.clean
        shop.append("a", 6, 6)
        shop.relay()
        delete_records(shop.servers, shop.topic(), 0, 8)  # before any round has read it
        overtaken = watcher.round().report
        assert (overtaken.clean, overtaken.count(FindingKind.EXPIRED)) == (True, 6)

        shop.append("b", 1, 1, tags=())
        shop.relay()
        shop.sql("UPDATE bridge_events SET tags = '{red}' WHERE persistence_id = 'b'")
        assert watcher.round().report.count(FindingKind.MISSING) == 1


def _reanchor(shop, *flags):
    shop.capsys.readouterr()
    code = run(["-c", str(shop.file), "cursors", "reanchor", "--yes", *flags])
    return code, "".join(shop.capsys.readouterr())


def test_reanchor_publishes_what_is_certainly_missing_and_asks_about_the_rest(trimmed):
    trimmed.append("a", 4, 4)
    trimmed.sql("INSERT INTO events VALUES ('c', 1, '{}', 'red', %s)", [_soon_ms()])
    code, said = _reanchor(trimmed)
    assert (code, "4 events have no record" in said, "--if-unknown skip" in said) == (6, True, True)

    assert _reanchor(trimmed, "--if-unknown", "skip")[0] == 0
    report = trimmed.verify(6)
    assert (report["records"], report["expired"]) == (5, 4)
    assert list(report["coverage"]["given_up"]) == ["reanchor"]

    assert _reanchor(trimmed, "--if-unknown", "publish")[0] == 0
    assert trimmed.differences(6) == {"late": 1}  # a/1, after a/4


@pytest.mark.slow
def test_reanchor_skips_no_event_that_is_written_after_its_comparison(trimmed):
    reanchorer = Reanchorer(load_config(trimmed.file, {}), "orders", if_unknown="skip")
    trimmed.append("c", 1, 1)
    reanchorer.run()
    reanchorer.close()
    seen = read_committed(trimmed.servers, trimmed.topic())
    assert [dict(record.headers)["ce_id"] for record in seen] == ["a/2", "a/3", "b/1", "c/1"]
    assert trimmed.verify(6)["records"] == 4
