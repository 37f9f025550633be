"""Match rows with the records that have their topic, entity and sequence number."""

from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import is_rewritten, is_same_event
from bridge.reconcile.index import IN_TOPIC, IS_EQUAL, Index, Pairing, RecordState, RowEntry

__all__ = ["mark_taken", "match_by_number", "pair_by_number"]

_RECORDS_OF_ROW = f"""records
WHERE (records.pid, records.topic, records.sequence_nr) = (rows.pid, rows.topic, rows.sequence_nr)
  AND {IN_TOPIC}"""

# With a single record, the bare columns of the aggregate are that record's.
_PAIR = f"""
UPDATE rows SET (record, pairing) = (
  SELECT records.rowid,
         CASE WHEN count(*) = 1 AND (rows.by_id_alone OR {IS_EQUAL}) THEN {Pairing.EQUAL:d}
              ELSE {Pairing.NONE:d} END
  FROM {_RECORDS_OF_ROW})
WHERE pairing = {Pairing.NONE:d}
"""
_MARK_TAKEN = f"""
UPDATE records SET state = {RecordState.TAKEN:d}
WHERE rowid IN (SELECT record FROM rows WHERE pairing = {Pairing.EQUAL:d})
"""


def pair_by_number(index: Index, condition: str = "true") -> None:
    """Pair each row that meets a condition with its record, if it has just one and equals it."""
    index.sort_by_number()
    index.execute(f"{_PAIR} AND {condition}")


def mark_taken(index: Index) -> None:
    """Note in the records which of them a row equals."""
    index.execute(_MARK_TAKEN)


def match_by_number(index: Index, *, unknown_is_same: bool = True) -> None:
    """Decide for each row whether a record with its number is its event.

    Args:
        unknown_is_same: a record that may be a row's event counts as taken, and so not as lost.
    """
    pair_by_number(index)
    for row in index.rows(f"pairing = {Pairing.NONE:d} AND record IS NOT NULL"):
        _weigh(index, row, unknown_is_same=unknown_is_same)


def _weigh(index: Index, row: RowEntry, *, unknown_is_same: bool) -> None:
    """Judge a row that differs from its record, or has several: a restore reuses numbers."""
    facts, records = row.number_facts, index.records_of(row.event)
    others = [record.facts(record.sequence_nr) for record in records]
    answers = [is_same_event(facts, other) for other in others]

    is_certain = Answer.YES in answers
    accepted = Answer.YES if is_certain or not unknown_is_same else Answer.UNKNOWN
    for record, answer in zip(records, answers, strict=True):
        index.update(record, state=RecordState.TAKEN if answer is accepted else RecordState.SURPLUS)

    if not is_certain:
        pairing = Pairing.UNKNOWN if Answer.UNKNOWN in answers else Pairing.OTHER
    elif all(is_rewritten(facts, other) for other in others):
        pairing = Pairing.REWRITTEN
    else:
        pairing = Pairing.SAME
    index.update(row, pairing=pairing)
