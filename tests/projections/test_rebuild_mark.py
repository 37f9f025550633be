"""What workers make of the offsets of a rebuild from the journal."""

import asyncio
from itertools import count
from types import SimpleNamespace
from unittest.mock import AsyncMock

from bridge.core.projection.offsets import StoredOffset
from bridge.projections.rebuild_mark import events_left, new_mark, unmarked
from bridge.projections.worker.foreign_stores import ForeignStoreWatch

_TP = ("shop.orders", 1)
_MARK = new_mark()
_STORED = {
    _TP: StoredOffset(1, 5, f"{_MARK}id", None),
    ("journal:orders", 0): StoredOffset(1, 0, _MARK, None),
}


def test_a_rebuild_is_unfinished_until_its_mark_is_gone():
    assert events_left(_STORED) == 0
    assert events_left({_TP: StoredOffset(1, 5, "id", None)}) is None
    assert unmarked(_STORED[_TP].topic_id) == unmarked("id") == "id"


def test_a_group_that_is_ahead_meanwhile_is_no_sign_of_another_database(monkeypatch):
    consumer, store, minutes = AsyncMock(), AsyncMock(), count(0, 60)
    consumer.mirrored.return_value, store.stored.return_value = 9, _STORED
    monkeypatch.setattr("bridge.projections.worker.foreign_stores.now_s", lambda: next(minutes))
    watch = ForeignStoreWatch(SimpleNamespace(name="totals", store=store), consumer)
    for _ in range(3):
        asyncio.run(watch.check([_TP]))
    assert watch.error is None
