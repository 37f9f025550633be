"""Deliberate faults of the ordering `gaps`."""

from contextlib import AbstractContextManager
from typing import Any, cast
from unittest.mock import patch

from bridge.core.model.cursor import Cursor
from bridge.core.relay.effects import Attached
from bridge.journals.gaps.journal import GapsJournal
from bridge.records import cursor_codec
from tests.doubles.journals.gaps import MemoryFence, MemoryGaps
from tests.simulation.mutation import Mutation

__all__ = ["GAPS_MUTATIONS"]

_BY_IDS = {
    "faults": frozenset({"late_commit", "rollback", "crash"}),
    "ordering": "gaps",
    "writers": 4,
}
_PREPARED = {**_BY_IDS, "faults": frozenset({"prepared", "database_crash"})}


def _no_second_read() -> AbstractContextManager[object]:
    """Apply a passed horizon to a read from before it passed."""
    page = GapsJournal._page

    def horizon_first(journal: GapsJournal, *read: Any) -> Any:
        journal._check_horizon()
        return page(journal, *read)

    return patch.object(GapsJournal, "_page", horizon_first)


def _fence_before_first_read() -> AbstractContextManager[object]:
    """Use the horizon that was taken when the journal was attached."""
    attach = GapsJournal.attach

    def early(journal: GapsJournal, cursor: Cursor | None) -> Attached:
        attached, database = attach(journal, cursor), cast(MemoryGaps, journal._database)
        fence = MemoryGaps.take_fence(database)
        cast(Any, database).take_fence = lambda: fence
        return attached

    return patch.object(GapsJournal, "attach", early)


def _empty_horizon() -> AbstractContextManager[object]:
    return patch.object(MemoryFence, "has_passed", lambda fence: True)  # noqa: ARG005


def _prepared_not_fenced() -> AbstractContextManager[object]:
    def has_passed(fence: MemoryFence) -> bool:
        left = fence._open & fence._database.open_transactions()
        return all(map(fence._database.is_prepared, left))

    return patch.object(MemoryFence, "has_passed", has_passed)


def _missing_not_in_cursor() -> AbstractContextManager[object]:
    return patch.object(cursor_codec, "_distances", lambda ids: [])  # noqa: ARG005


GAPS_MUTATIONS = (
    Mutation("ids-given-up-without-second-read", 500, _no_second_read, world=_BY_IDS),
    Mutation("fence-before-first-read", 200, _fence_before_first_read, world=_BY_IDS),
    Mutation("ids-given-up-without-fence", 100, _empty_horizon, world=_BY_IDS),
    Mutation("prepared-not-waited-for", 100, _prepared_not_fenced, world=_PREPARED),
    Mutation("missing-ids-not-in-cursor", 100, _missing_not_in_cursor, world=_BY_IDS),
)
