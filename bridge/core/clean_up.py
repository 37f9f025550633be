"""The rule that decides which rows of an outbox table may be deleted.

A row may go if the application's former poller has marked it as sent, or if each of its records was
published. The database knows under which sequence number the relay has read a row. That number
proves the records once every cursor has passed it, unless the event was parked or discarded, or a
tag filter of that time left it out. For other rows, only a comparison with the topics is proof.

A cursor alone proves nothing: it also passes rows that bypassed the log or the trigger.
Deleting those would lose their events for good (decision 170).
"""

import json
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from fnmatch import fnmatchcase
from itertools import chain
from typing import Any, Final, Literal, NamedTuple, Self

from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.limits import STAND_IN_PREFIX

__all__ = [
    "NO_TAGS",
    "CleanUpReport",
    "DeletionProof",
    "FilterHistory",
    "KeptBecause",
    "OldRow",
    "TagFilter",
]

KeptBecause = Literal["parked", "filtered", "unproven", "refused", "locked", "tombstone"]
"""Why an old row stays. ``refused``: by the database. The values are public."""


class OldRow(NamedTuple):
    """A row that the clean-up considers.

    Attributes:
        location: lets the adapter find the row again, and never a row that has replaced it.
        key: the digest of its event id, persistence id and payload.
        tags: none if they cannot be read.
        numbers: those that the database has recorded for its key.
        time_ms: 0 if it has none.
        is_old: False only for a row that was looked up by its event id.
    """

    location: tuple[Any, ...]
    key: str
    event_id: str
    persistence_id: str
    tags: tuple[str, ...]
    is_sent: bool
    numbers: tuple[int, ...]
    has_null_payload: bool = False
    time_ms: int = 0
    is_old: bool = True

    def with_numbers(self, numbers: tuple[int, ...]) -> OldRow:
        """Do the same as `_replace` in a third of its time: each row of a backlog comes here."""
        return OldRow._make((*self[:_NUMBERS], numbers, *self[_NUMBERS + 1 :]))


_NUMBERS: Final = OldRow._fields.index("numbers")


class TagFilter(NamedTuple):
    """The settings that decide whether a tag has a topic; `everything` is ``topics.all``."""

    include: tuple[str, ...]
    exclude: tuple[str, ...] = ()
    everything: bool = False

    def publishes(self, tags: Sequence[str]) -> bool:
        """Return whether an event with these tags is published, with none of them left out."""

        def matches(tag: str, globs: tuple[str, ...]) -> bool:
            return any(fnmatchcase(tag, glob) for glob in globs)

        routed = [matches(tag, self.include) and not matches(tag, self.exclude) for tag in tags]
        return self.everything or (bool(tags) and all(routed))


NO_TAGS: Final = TagFilter(include=())
"""The filter of a period whose events may all be missing from the topics."""


@dataclass(frozen=True, slots=True)
class FilterHistory:
    """The tag filters that one shard has read with. The field names are a stored format.

    Attributes:
        unknown_until: the highest number that was read before this history began.
        earlier: each earlier filter, with the highest number that was read with it.
    """

    current: TagFilter
    unknown_until: int = 0
    earlier: tuple[tuple[TagFilter, int], ...] = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        """Decode a stored record."""

        def tag_filter(include: list[str], exclude: list[str], everything: bool) -> TagFilter:
            return TagFilter(tuple(include), tuple(exclude), everything)

        found = json.loads(text)
        earlier = tuple((tag_filter(*used), until) for used, until in found["earlier"])
        return cls(tag_filter(*found["current"]), found["unknown_until"], earlier)

    @property
    def text(self) -> str:
        """The form in `bridge_state`."""
        return json.dumps(asdict(self))

    def with_earlier(self, used: TagFilter, until: int) -> Self:
        """Return the history, knowing that any number up to `until` may have had that filter."""
        earlier = dict(self.earlier)
        earlier[used] = max(until, earlier.get(used, 0))
        return replace(self, earlier=tuple(earlier.items()))


def _unchanged(number: int) -> int:
    return number


@dataclass(frozen=True, slots=True)
class DeletionProof:
    """What is known about the rows that every cursor has passed, while all topics are intact.

    Attributes:
        histories: of all shards.
        passed: the numbers between the cursors' origin and the slowest cursor; None with a
            trigger, whose numbers do not follow the cursor.
        parked: the parked entities, all of whose rows stay.
        discarded: the published numbers of the discarded events, by entity.
        shared: numbers that several rows have. The relay took all but one of these for repeats.
        verified: by tag, the published numbers whose records a comparison has found.
        published_as: maps the database's number of an event to the one in its records.
        has_tombstones: the journal has compacted topics.
    """

    histories: Sequence[FilterHistory]
    passed: range | None = None
    parked: Collection[str] = ()
    discarded: Mapping[str, Collection[int]] = field(default_factory=dict)
    shared: IdRanges = NO_IDS
    verified: Mapping[str, IdRanges] = field(default_factory=dict)
    published_as: Callable[[int], int] = _unchanged
    has_tombstones: bool = False
    _doubtful: dict[tuple[str, ...], int | None] = field(
        default_factory=dict, init=False, repr=False, compare=False
    )

    def why_kept(self, row: OldRow) -> KeptBecause | None:
        """Return why a row must stay; None if it may be deleted."""
        if self.parked and self._same_entity(row, self.parked):
            return "parked"
        if row.is_sent:
            return None
        if self.verified and any(self._is_verified(number, row.tags) for number in row.numbers):
            return None
        if (doubtful_until := self._doubtful_until(row.tags)) is None:
            return "filtered"
        # Equal rows share a key, and nothing shows which number is this row's. So all must count.
        for number in row.numbers:
            if number <= doubtful_until or not self._was_published(number, row):
                return "unproven"
        return None if row.numbers else "unproven"

    def _doubtful_until(self, tags: tuple[str, ...]) -> int | None:
        """Return the highest number that a filter may have left out; None if one still does.

        Widening a filter does not publish earlier events.
        """
        if tags not in self._doubtful:
            unknown = (history.unknown_until for history in self.histories)
            periods = (period for history in self.histories for period in history.earlier)
            left_out = (until for used, until in periods if not used.publishes(tags))
            is_wanted = all(history.current.publishes(tags) for history in self.histories)
            self._doubtful[tags] = max(chain(unknown, left_out)) if is_wanted else None
        return self._doubtful[tags]

    def _is_verified(self, number: int, tags: Sequence[str]) -> bool:
        published = self.published_as(number)
        return all(published in self.verified.get(tag, NO_IDS) for tag in tags or ("",))

    def _was_published(self, number: int, row: OldRow) -> bool:
        """Return whether the event that the relay read under this number was not held back.

        It was if it was dropped as a repeat, if an operator has discarded it, or if no cursor has
        passed it.
        """
        if self.shared and number in self.shared:
            return False
        for entity in self._same_entity(row, self.discarded) if self.discarded else ():
            if self.published_as(number) in self.discarded[entity]:
                return False
        return self.passed is None or number in self.passed

    @staticmethod
    def _same_entity(row: OldRow, entities: Collection[str]) -> list[str]:
        """Select the row's entity. A reader may derive another stand-in id than SQL does."""
        if row.persistence_id.startswith(STAND_IN_PREFIX):
            return [entity for entity in entities if entity.startswith(STAND_IN_PREFIX)]
        return [row.persistence_id] if row.persistence_id in entities else []


@dataclass(frozen=True, slots=True)
class CleanUpReport:
    """The clean-up's results. The field names are a stored format, and public in `bridge status`.

    Attributes:
        deleted, marked: the rows that it has deleted, or marked as sent, since `bridge init`.
        kept: the old rows that its last complete round has left, by reason.
        succeeded_at_ms: the end of its last round, in Unix ms.
        error, hint: why it has failed since, or why the database refuses rows.
    """

    deleted: int = 0
    kept: Mapping[KeptBecause, int] = field(default_factory=dict)
    succeeded_at_ms: int | None = None
    error: str | None = None
    hint: str | None = None
    marked: int = 0

    @classmethod
    def parse(cls, text: str | None) -> Self:
        """Decode a stored record; there is none before the first round."""
        return cls(**json.loads(text or "{}"))

    @property
    def text(self) -> str:
        """The form in `bridge_state`."""
        fields = asdict(self)
        if not self.marked:  # in a rolling upgrade, a relay of 1.1.0 may still read it
            del fields["marked"]
        return json.dumps(fields)
