"""The ring of purged keys holds the newest ones in order, and does not grow."""

import pytest

from bridge.core.model.rows import RowKey
from bridge.journals.ports.journal import RECENT_EVENTS
from bridge.journals.trigger.purged_keys import appended, keys_in


@pytest.mark.parametrize("batch", [199, 200, 2_000, 25_000])
def test_the_newest_keys_stay(batch: int) -> None:
    keys = [RowKey(f'"ä{n % 7}', n) for n in range(50_001)]
    rows: dict[str, str] = {}
    assert keys_in(rows) == []
    for start in range(0, len(keys), batch):
        rows |= appended(rows.get, keys[start : start + batch])
    kept = keys_in(rows)
    assert RECENT_EVENTS <= len(kept) <= 1.01 * RECENT_EVENTS
    assert kept == keys[-len(kept) :]
