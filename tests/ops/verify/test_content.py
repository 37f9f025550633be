"""Content, repeated keys and coverage, tested through the command's output."""

import pytest

from bridge.cli.entry_point import run
from bridge.config import load_config
from bridge.core.model.murmur2 import partition_of
from bridge.ops.verify.watch import VerifyWatcher
from bridge.reconcile.verification.report import FindingKind
from bridge.reconcile.verification.run import verify
from tests.integration.purging import purge_all
from tests.ops.verify.shop import Shop

_OUTBOX_TABLE = """
CREATE TABLE outbox (id int PRIMARY KEY, aggregatetype text, aggregateid text, type text,
                     payload jsonb)
"""


def last_line(shop: Shop, *flags: str) -> str:
    shop.capsys.readouterr()
    run(["-c", str(shop.file), "verify", *flags])
    return shop.capsys.readouterr().out.splitlines()[-1]


def installed(shop: Shop) -> Shop:
    shop.configure({"layout": "actor-ts"})
    shop.init()
    return shop


def test_a_rewritten_row_is_changed_unless_only_keys_are_compared(shop: Shop) -> None:
    shop.append("a", 1, 4)
    shop.relay()
    assert last_line(shop) == "journal and topics agree"
    for number, change in enumerate(("payload = 'x'", "event_type = 'x'", "timestamp_ms = 5"), 1):
        shop.sql(f"UPDATE bridge_events SET {change} WHERE sequence_nr = {number}")
    report = shop.verify(code=1)
    details = [example["detail"] for example in report["examples"]["changed"]]
    assert details == ["different payload", "different type", "different time"]
    assert report["coverage"]["compared"] == 1
    assert shop.differences(0, "--keys-only") == {}
    said = "no difference in keys and order; not compared: payloads, types and times"
    assert last_line(shop, "--keys-only") == said


def test_the_last_line_and_the_json_name_what_was_not_compared(shop: Shop) -> None:
    shop.append("a", 1, 5)
    assert last_line(shop) == "no record was compared; not compared: 5 not published yet"
    shop.relay()
    shop.append("a", 6, 6)
    shop.sql("DELETE FROM bridge_events WHERE sequence_nr <= 2")
    assert last_line(shop) == (
        "journal and topics agree in the 3 records that were compared; "
        "not compared: 2 without a row, 1 not published yet"
    )
    assert shop.verify(code=0)["coverage"] == {
        "complete": False,
        "keys_only": False,
        "compared": 3,
        "not_compared": {"compacted": 2, "not_published_yet": 1},
    }
    assert last_line(shop, "--sample", "50%").endswith("1 of 2 sample buckets")


def test_it_says_so_if_nothing_was_compared(shop: Shop) -> None:
    assert last_line(shop) == "no record was compared"
    report = shop.verify(code=0)
    assert (report["result"], report["coverage"]["complete"]) == ("nothing_compared", False)
    shop.append("a", 1, 1)
    assert last_line(shop, "--keys-only").startswith("no record was compared; ")
    shop.relay()
    assert shop.verify(0)["result"] == shop.verify(0, "--keys-only")["result"] == "agree"
    shop.append("a", 2, 2)
    shop.sql("DELETE FROM bridge_events WHERE sequence_nr = 1")
    assert shop.verify(0, "--keys-only")["result"] == "nothing_compared"


def test_samples_and_watching_compare_the_table_and_not_the_copy(
    foreign_shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = installed(foreign_shop)
    config = load_config(shop.file, {})
    shop.relay()
    with VerifyWatcher(config, "orders", sample=0) as watch:
        assert watch.round().report.clean
        shop.append("a", 1, 2)
        shop.sql("UPDATE bridge_outbox SET payload = '[]' WHERE sequence_nr = 2")
        shop.relay()
        report = watch.round().report
    assert [example.sequence_nr for example in report.examples(FindingKind.CHANGED)] == [2]
    monkeypatch.setattr(
        "bridge.reconcile.verification.run.random.randrange",
        lambda buckets: partition_of(b"a", buckets),
    )
    monkeypatch.setattr("bridge.reconcile.deleted_rows._BLOCK", 1)
    report = verify(config, "orders", sample=1 / 12)
    assert (report.count(FindingKind.CHANGED), report.count(FindingKind.REPEATED_KEY)) == (1, 0)
    purge_all(shop.file)
    assert shop.differences(code=1) == {"changed": 1}


def test_two_rows_with_one_key_are_a_difference(foreign_shop: Shop) -> None:
    shop = installed(foreign_shop)
    shop.append("a", 1, 1)
    shop.relay()
    shop.sql("ALTER TABLE events DROP CONSTRAINT events_pkey")
    shop.sql("INSERT INTO events VALUES ('a', 1, '[]', 'red', 1)")
    assert shop.verify(1, "--keys-only")["examples"]["repeated_key"][0]["detail"] == "2 rows"


def test_parked_events_and_corrected_copies_are_no_difference(foreign_shop: Shop) -> None:
    shop = installed(foreign_shop)
    shop.append("negative", -2, -1)
    shop.sql(
        "INSERT INTO events VALUES ('large', 1, repeat('x', 2000000), 'red', 1),"
        " (repeat('i', 2100), 1, '{}', 'red', 1), ('tags', 1, '{}', repeat('t', 2000000), 1)"
    )
    shop.relay()
    assert shop.differences(code=0) == {"parked": 3}
    shop.sql("UPDATE bridge_outbox SET payload = '{}', tags = 'red'")
    for pid in ("large", "tags"):
        assert run(["-c", str(shop.file), "dlq", "replay", pid, "--wait", "0"]) == 6
    shop.relay()
    assert shop.differences(code=0) == {"parked": 1, "corrected": 1, "unreadable": 1}


def test_rows_without_sequence_numbers_are_compared_by_their_identity(foreign_shop: Shop) -> None:
    shop = foreign_shop
    shop.sql(_OUTBOX_TABLE)
    shop.configure({"layout": "debezium-outbox"})
    shop.init()
    shop.sql("INSERT INTO outbox SELECT n, 'red', 'a', 'T', '{}' FROM generate_series(1, 3) AS n")
    shop.relay()
    assert last_line(shop) == "journal and topics agree"
    purge_all(shop.file)
    shop.sql("DELETE FROM outbox WHERE id = 2")
    assert shop.differences(code=0) == {"compacted": 1}
    shop.sql("UPDATE outbox SET type = 'U' WHERE id = 3")
    shop.sql("ALTER TABLE outbox DISABLE TRIGGER ALL")
    shop.sql("INSERT INTO outbox VALUES (4, 'red', 'a', 'T', '{}')")
    assert shop.differences(code=1) == {"compacted": 1, "changed": 1, "missing": 1}
    assert shop.differences(0, "--keys-only") == {"compacted": 1, "unidentified": 1}
    shop.sql("UPDATE bridge_purged SET purged_key = NULL")  # as format 1 left its notes
    assert shop.differences(code=0) == {"compacted": 3, "unidentified": 3}
