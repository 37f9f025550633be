"""Events whose copies in the outbox are gone are still explained."""

from bridge.admin.context import JournalContext
from bridge.config import load_config
from bridge.reconcile.verification.captured_offsets import capture_offsets
from bridge.reconcile.verification.report import FindingKind, Report
from bridge.reconcile.verification.run import compare
from bridge.reconcile.verification.selection import Selection
from tests.integration.purging import purge_all
from tests.ops.verify.shop import Shop, ours


def test_purged_events_are_distinguished_from_foreign_and_bypassed_ones(foreign_shop: Shop) -> None:
    shop = foreign_shop
    shop.configure({"layout": "actor-ts"})
    shop.append("a", 1, 2)
    shop.init()
    shop.append("a", 3, 9)
    shop.append("b", 1, 4)
    shop.relay()
    purge_all(shop.file)
    assert shop.differences(code=0) == {}
    shop.sql("DELETE FROM events WHERE sequence_nr = 6 OR persistence_id = 'b'")
    assert shop.differences(code=0) == {"compacted": 5}
    shop.produce(b"b", ours("b", 5))
    shop.produce(b"a", ours("a", 10))
    shop.sql("ALTER TABLE events DISABLE TRIGGER ALL")
    shop.append("c", 1, 1)
    assert shop.differences(code=1) == {"compacted": 5, "unexpected": 2, "missing": 1}


def test_events_purged_during_the_read_are_searched_above_the_high_watermarks(
    foreign_shop: Shop,
) -> None:
    shop = foreign_shop
    shop.configure({"layout": "actor-ts"})
    shop.init()
    shop.append("a", 1, 3)
    shop.relay()
    config = load_config(shop.file, {})
    context = JournalContext(config, "orders")
    captured = capture_offsets(context)
    shop.append("a", 4, 6)
    shop.relay()
    purge_all(shop.file)
    shop.sql("ALTER TABLE events DISABLE TRIGGER ALL")
    shop.append("a", 7, 7)
    shop.sql("UPDATE bridge_purged SET last_nr = 7")
    report = Report("orders")
    compare(context, captured, Selection(), report)
    assert {kind: n for kind in FindingKind if (n := report.count(kind))} == {
        FindingKind.MISSING: 1
    }
