"""Only a group that stays ahead of an unchanged stored offset shows another database."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from bridge.core.projection.offsets import StoredOffset
from bridge.projections.worker.foreign_stores import ForeignStoreWatch

_TP = ("shop.orders", 1)


@pytest.mark.parametrize(
    ("seen", "differ"),
    [
        pytest.param([(9, 1, 5)] * 3, True, id="another store"),
        pytest.param([(9, 1, 5), (None, 1, 5), (12, 1, 5)], True, id="a query fails"),
        pytest.param([(5, 1, 5), (5, 1, 9), (9, 1, 9)], False, id="one store"),
        pytest.param([(9, 2, 0), (9, 2, 0), (0, 3, 0)], False, id="a reset"),
        pytest.param([(9, 2, 0), (9, 3, 1), (9, 3, 2)], False, id="the owner cannot commit"),
        pytest.param([(9, 1, 5)] * 3 + [(9, 2, 9)], False, id="corrected"),
    ],
)
def test_the_groups_offset_against_the_stored_epoch_and_offset(seen, differ, monkeypatch):
    """The checks are 15 s apart."""
    consumer, store = AsyncMock(), AsyncMock()
    watch = ForeignStoreWatch(SimpleNamespace(name="totals", store=store), consumer)
    for step, (committed, epoch, offset) in enumerate(seen):
        monkeypatch.setattr("bridge.projections.worker.foreign_stores.now_s", lambda s=step: s * 15)
        consumer.mirrored.return_value = committed
        store.stored.return_value = {_TP: StoredOffset(epoch, offset, "id", None)}
        asyncio.run(watch.check([_TP]))
    assert (watch.error is not None) == differ
