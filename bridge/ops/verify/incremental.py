"""New rows against new records since the last look: which entities are odd?

It only suspects; the comparison of whole histories (:mod:`bridge.ops.verify.run`) decides. So it
may
be wrong, at the price of reading those entities' partitions, and is made so that this is rare:

- Rows: those that the cursor of the last look did not call published. Records: those above the ends
  of the last look. A relay publishes between the two, so a record may lie below the ends although
  its row is behind the cursor. Such records are *ahead*, and are given to the next look again. The
  first look begins a little below the ends to find them.
- An event that was parked at the last look may have been released since: its record is new, its row
  is not.
- Order is judged by the highest number that is remembered of each entity.
"""

from collections.abc import Iterable, Iterator

from bridge.config import Config
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.factory import topic_names
from bridge.ops.verify.captured_offsets import CapturedOffsets
from bridge.ops.verify.comparison import Comparison, TopicInterner, VerifyFinding
from bridge.ops.verify.merge import FoundRecord
from bridge.ops.verify.progress import ProgressCallback
from bridge.ops.verify.report import FindingKind, Report
from bridge.ops.verify.selection import Selection
from bridge.ops.verify.sources import open_source
from bridge.ops.verify.spill import Spill
from bridge.ops.verify.topics import OffsetRanges, read_records

__all__ = ["Candidates", "IncrementalCheck", "RecentSequenceNumbers"]

_TAIL = 10_000
"""Offsets of each partition that the first look goes back."""

_REMEMBERED = 100_000

_COUNTED = (
    FindingKind.NOT_PUBLISHED_YET,
    FindingKind.PARKED,
    FindingKind.UNREADABLE,
    FindingKind.COMPACTED,
)
"""Reasons for which a new event is not compared."""


class Candidates:
    """Entities that must be looked at closely, as record keys; bounded.

    Args:
        at_most: with more of them it has to be everybody.
    """

    def __init__(self, at_most: int = 10_000) -> None:
        self._at_most = at_most
        self._keys: set[bytes] = set()

    def add(self, key: bytes) -> None:
        """Suspect an entity."""
        if len(self._keys) <= self._at_most:
            self._keys.add(key)

    def with_bucket(self, share: int, shares: int) -> Selection:
        """They, and one of the shares; everything when they are too many."""
        if len(self._keys) > self._at_most:
            return Selection()
        return Selection(share, shares, frozenset(self._keys))


class RecentSequenceNumbers:
    """The highest number met of each entity in a topic, of those met lately.

    Args:
        remembered: how many at least; twice as many at most.
    """

    def __init__(self, remembered: int = _REMEMBERED) -> None:
        self._remembered = remembered
        self._lately: dict[tuple[int, bytes], int] = {}
        self._before: dict[tuple[int, bytes], int] = {}

    def falls(self, topic: int, persistence_id: bytes, sequence_nr: int) -> bool:
        """Take a number; whether a higher one is remembered."""
        key = (topic, persistence_id)
        head = self._lately.get(key) or self._before.get(key, 0)
        if len(self._lately) >= self._remembered:
            self._before, self._lately = self._lately, {}
        self._lately[key] = max(head, sequence_nr)
        return sequence_nr < head


class IncrementalCheck:
    """Looks at one journal again and again."""

    def __init__(self, config: Config, journal: str, brokers: Brokers) -> None:
        self._config = config
        self._journal = journal
        self._brokers = brokers
        self._numbers = TopicInterner()
        self._heads = RecentSequenceNumbers()
        self._last: CapturedOffsets | None = None
        self._ahead = Spill()

    def close(self) -> None:
        """Remove what is kept for the next look."""
        self._ahead.close()

    def look(
        self, moment: CapturedOffsets, report: Report, suspects: Candidates, meter: ProgressCallback
    ) -> None:
        """Compare what is new.

        After an error the next look begins where this one did.

        Args:
            moment: has just been looked at.
            report: gets the counts, and what needs no closer look.
            suspects: gets the entities that something new is odd about.
        """
        ahead = Spill()
        try:
            self._compare(moment, report, suspects, meter, ahead)
        except BaseException:
            ahead.close()
            self._heads = RecentSequenceNumbers()  # the same records will be met again
            raise
        self._ahead.close()
        self._last, self._ahead = moment, ahead

    def _compare(
        self,
        moment: CapturedOffsets,
        report: Report,
        suspects: Candidates,
        meter: ProgressCallback,
        ahead: Spill,
    ) -> None:
        config, settings = self._config, self._brokers.settings
        with Spill() as spill:
            comparison = Comparison(
                report,
                spill,
                moment,
                Selection(),
                self._numbers,
                ahead.add_record,
                only_new=True,
            )
            contents = not report.keys_only
            new = read_records(settings, self._spans(moment), meter=meter, parts=contents)
            records = comparison.found(new)
            spill.add_found(self._still_there(moment))
            spill.add_found(self._in_order(records, suspects))
            source = open_source(config, self._journal, moment.cursor, contents=contents)
            try:
                last = self._last or moment
                names = topic_names(config, self._journal)
                rows = source.rows_since(last.cursor)
                spill.add_expected(comparison.expected(rows, names, config.relay.max_tags))
                for finding in comparison.findings(source, meter):
                    if self._is_odd(finding):
                        suspects.add(finding.entry.persistence_id)
                    elif finding.kind in _COUNTED and self._last is not None:
                        report.add(finding.kind, comparison.example(finding))
            finally:
                source.close()

    def _still_there(self, moment: CapturedOffsets) -> Iterator[FoundRecord]:
        """Records that were ahead, without those of topics that were deleted since."""
        names = self._numbers.names
        return (one for one in self._ahead.found() if names[one.topic] in moment.partitions)

    def _spans(self, moment: CapturedOffsets) -> OffsetRanges:
        """What was added to each partition."""
        if self._last is None:
            return {at: (max(first, end - _TAIL), end) for at, (first, end) in moment.spans.items()}
        before = self._last.spans
        return {
            # A topic that was made anew may end below.
            at: (max(first, before[at][1]) if at in before and before[at][1] <= end else first, end)
            for at, (first, end) in moment.spans.items()
        }

    def _in_order(
        self, records: Iterable[FoundRecord], suspects: Candidates
    ) -> Iterator[FoundRecord]:
        for record in records:
            topic, pid, number, _, _, late = record[:6]
            if self._heads.falls(topic, pid, number) and not late:
                suspects.add(pid)
            yield record

    def _is_odd(self, finding: VerifyFinding) -> bool:
        kind, entry, _ = finding
        if not kind.fault:
            return False
        if kind is not FindingKind.UNEXPECTED:
            return True
        # Its row was published before the last look, as far as the new rows tell.
        last = self._last
        return last is not None and last.withheld_as(*entry[1:3]) is not FindingKind.PARKED
