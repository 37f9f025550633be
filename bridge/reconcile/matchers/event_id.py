"""Match rows with the events that have their entity and event id.

This finds the records of a row that does not store its sequence number, as in an outbox table that
is read from a log. After its ids have restarted, a row can have several candidates.
"""

from collections.abc import Iterable, Iterator
from enum import Enum
from typing import NamedTuple

from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import RowFacts, is_rewritten, is_same_event
from bridge.reconcile.index import (
    IS_EQUAL,
    IS_PRESENT,
    Index,
    Origin,
    Pairing,
    RecordEntry,
    RecordState,
    RowEntry,
)
from bridge.reconcile.matchers.number import mark_taken

__all__ = ["Candidate", "Scope", "likeliest_candidates", "match_by_event_id"]

# The plus keeps SQLite from the index by topic, in which it would scan all of an entity's records.
_IN_OWN_TOPIC = "+records.topic = rows.topic"
_IS_RELAYED = f"origin IN ({Origin.TOPIC:d}, {Origin.LATER:d})"


class Scope(Enum):
    """The events among which a row is looked for, as a condition in SQL."""

    NUMBERED = f"origin <= {Origin.CUT_OVER:d} AND origin <> {Origin.FOREIGN:d}"
    """All that have a sequence number."""
    PUBLISHED = f"(origin = {Origin.DEAD_LETTER:d} OR ({_IS_RELAYED} AND {_IN_OWN_TOPIC}))"
    """The records in the row's own topic, and the parked events."""
    LOGGED = f"origin = {Origin.LOG:d}"


class Candidate(NamedTuple):
    """An event that a row is, or may be."""

    record: RecordEntry
    pairing: Pairing


# Only a row with a single candidate is paired in bulk, so the bare columns are that record's.
_PAIR = f"""
UPDATE rows SET (record, pairing) = (
  SELECT CASE WHEN count(*) = 1 AND {IS_EQUAL} THEN records.rowid ELSE rows.record END,
         CASE WHEN count(*) = 1 AND {IS_EQUAL} THEN {Pairing.EQUAL:d} ELSE rows.pairing END
  FROM records WHERE (records.pid, records.event_id) = (rows.pid, rows.event_id)
    AND {_IN_OWN_TOPIC} AND {_IS_RELAYED})
WHERE NOT {IS_PRESENT}
"""

# An event without an id is a candidate only with the row's payload; a dead letter may lack that.
_CANDIDATE_CONDITIONS = (
    "records.event_id = rows.event_id",
    "records.event_id IS NULL AND records.payload IS rows.payload",
    "records.event_id IS NULL AND records.payload IS NULL AND rows.payload IS NOT NULL",
)
_CANDIDATES = "FROM records WHERE records.pid = rows.pid AND {condition} AND {scope}"


def match_by_event_id(index: Index, scope: Scope) -> None:
    """Give each row without a record its likeliest candidate, if it has one."""
    index.sort("records", "pid, event_id, payload")
    index.execute(_PAIR)
    for row, candidate in likeliest_candidates(index, scope, f"NOT {IS_PRESENT}"):
        index.update(row, pairing=candidate.pairing, record=candidate.record.rowid)


def likeliest_candidates(
    index: Index, scope: Scope, condition: str
) -> Iterator[tuple[RowEntry, Candidate]]:
    """Yield the rows that meet a condition and have a candidate, in the order of reading."""
    index.sort("records", "pid, event_id, payload")
    sources = [_CANDIDATES.format(condition=c, scope=scope.value) for c in _CANDIDATE_CONDITIONS]
    has_any = " OR ".join(f"EXISTS (SELECT 1 {source})" for source in sources)
    of_row = " UNION ALL ".join(
        f"SELECT records.* {source.replace('FROM', 'FROM rows CROSS JOIN')} AND rows.rowid = ?1"
        for source in sources
    )
    for count, row in enumerate(index.rows(f"{condition} AND ({has_any}) ORDER BY rowid")):
        if not count:  # most comparisons never get here, and are spared this
            mark_taken(index)
        records = list(map(RecordEntry._make, index.select(of_row, row.rowid)))
        if (candidate := _likeliest(row, records, scope)) is None:
            continue
        if not is_rewritten(row.id_facts, candidate.record.facts(None)):
            index.update(candidate.record, state=RecordState.TAKEN)
        yield row, candidate


def _likeliest(row: RowEntry, records: list[RecordEntry], scope: Scope) -> Candidate | None:
    facts = row.id_facts
    if row.by_id_alone:
        by_id = _best(RowFacts(facts.id_kind, facts.id), records)
        if by_id is not None and by_id.pairing.is_present:
            return by_id

    # Rows of two tables can have the same id, so an event in the row's own topic comes first.
    if scope is Scope.NUMBERED:
        in_own_topic = (record for record in records if record.topic == row.topic)
        return _best(facts, in_own_topic) or _best(facts, records)
    return _best(facts, records)


def _best(row: RowFacts, records: Iterable[RecordEntry]) -> Candidate | None:
    candidates = (Candidate(record, _pairing(row, record)) for record in records)
    possible = [candidate for candidate in candidates if candidate.pairing is not Pairing.NONE]
    return min(possible, key=lambda candidate: _doubts(row, candidate), default=None)


def _pairing(row: RowFacts, record: RecordEntry) -> Pairing:
    facts = record.facts(record.event_id)
    answer = is_same_event(row, facts)
    if answer is Answer.NO:
        return Pairing.NONE
    if not is_rewritten(row, facts):
        return Pairing.SAME if answer is Answer.YES else Pairing.UNKNOWN

    # A row with the record's payload exists, so two rows share an event id. This is the other one.
    if record.state == RecordState.TAKEN:
        return Pairing.NONE

    # The row may have been corrected, to take the place of a parked event that is discarded.
    if record.origin == Origin.DEAD_LETTER:
        return Pairing.UNKNOWN
    return Pairing.REWRITTEN if answer is Answer.YES else Pairing.UNKNOWN


def _doubts(row: RowFacts, candidate: Candidate) -> tuple[int, ...]:
    """Return a sort key that is lowest for the event that the row most likely is."""
    record = candidate.record
    distance_ms = abs(row.time_ms - (record.time_ms or 0)) if row.time_ms else 0
    return (
        not candidate.pairing.is_present,
        record.event_id != row.id,
        record.payload != row.payload,
        distance_ms,
        record.sequence_nr,
    )
