"""Match rows with another producer's records by their content, because those have no id.

Equal rows get the equal records in order, one each. Further equal records are repeats.
"""

from collections.abc import Iterable, Iterator
from itertools import groupby, product

from confluent_kafka import Message

from bridge.core.compare.answer import Answer
from bridge.core.compare.order import CLOSE_MS, OrderFacts, is_later
from bridge.reconcile.content import ComparedRecord, ContentRules, digest
from bridge.reconcile.index import Index, Origin, Pairing, RecordEntry, RecordState, RowEntry
from bridge.reconcile.loading import add_topic_records
from bridge.reconcile.topics import record_of

__all__ = [
    "IS_FOREIGN",
    "NO_TIME",
    "add_messages",
    "foreign_entry",
    "is_written_after",
    "match_by_content",
]

IS_FOREIGN = f"origin = {Origin.FOREIGN:d}"

NO_TIME = -1
"""The timestamp of a record that has none."""

# A form with a key comes first, so that a row leaves the records without one to other rows.
_FORMS = """
WITH RECURSIVE forms (form) AS (
  SELECT max(form) FROM records WHERE topic = ?1 AND payload = ?2
  UNION ALL SELECT (SELECT max(form) FROM records
                    WHERE topic = ?1 AND payload = ?2 AND form < forms.form)
  FROM forms WHERE form IS NOT NULL)
SELECT form FROM forms WHERE form IS NOT NULL
"""
_EQUAL = "topic = ? AND content = ? AND state = "
_FIRST_FREE = f"{_EQUAL}{RecordState.FREE:d} AND time_ms >= ? ORDER BY time_ms, offset"
_LAST_TAKEN = f"{_EQUAL}{RecordState.TAKEN:d} ORDER BY time_ms DESC"


def add_messages(
    index: Index,
    messages: Iterable[tuple[tuple[str, int, int], Message]],
    source: bytes,
    rules: ContentRules,
) -> None:
    """Store the records of the relay with this ``ce_source``, and all others with their content."""
    described = ((record_of(message, at, source), message) for at, message in messages)
    for is_foreign, group in groupby(described, lambda pair: pair[0].sequence_nr is None):
        if not is_foreign:
            add_topic_records(index, (record for record, _ in group))
            continue
        index.add_records(
            foreign_entry(
                record.topic,
                record.offset,
                rules.reduce_message(record.partition, message),
                sent_ms=message.timestamp()[1],
                event_id=record.event_id,
            )
            for record, message in group
        )


def foreign_entry(
    topic: str, offset: int, theirs: ComparedRecord, sent_ms: int, event_id: int | None = None
) -> RecordEntry:
    """Describe another producer's record. Its time is that of sending."""
    digests, form = theirs.digests(), theirs.form
    return RecordEntry(
        topic,
        theirs.key,  # type: ignore[arg-type]
        None,  # type: ignore[arg-type]
        theirs.partition,
        offset,
        payload=digests.value,
        time_ms=sent_ms,
        event_id=event_id,
        form=form,
        headers=digests.headers,
        content=_content(theirs, form),
        origin=int(Origin.FOREIGN),
    )


def match_by_content(
    index: Index, rules: ContentRules, row: RowEntry, ours: ComparedRecord
) -> RowEntry:
    """Take a record that equals the relay's, and return the row with the result.

    Call it for the rows in the order of publishing. The pairing is `OTHER` if earlier rows have
    taken all equal records, although one may be this row's because theirs were deleted.
    """
    index.sort("records", "topic, content, state, time_ms, offset")
    forms = _forms(index, row.topic, ours)
    contents = [_content(rules.in_form(ours, form), form) for form in forms]

    # A record that was sent before the row was written is the last choice. It is that of an equal
    # event, unless the row's time is in another zone.
    not_before = (row.time_ms - CLOSE_MS, NO_TIME) if row.time_ms else (NO_TIME,)
    for time_ms, content in product(not_before, contents):
        if record := index.first_record(_FIRST_FREE, row.topic, content, time_ms):
            index.update(record, state=RecordState.TAKEN)
            pairing = Pairing.UNKNOWN if is_written_after(row, record.time_ms) else Pairing.SAME
            return row._replace(content=content, pairing=pairing, record=record.rowid)

    for content in contents:
        if record := index.first_record(_LAST_TAKEN, row.topic, content):
            pairing = Pairing.NONE if is_written_after(row, record.time_ms) else Pairing.OTHER
            return row._replace(content=content, pairing=pairing)
    return row


def is_written_after(row: RowEntry, time_ms: int | None) -> bool:
    """Return whether the times prove that the row did not exist yet."""
    return is_later(OrderFacts(time_ms=row.time_ms), OrderFacts(time_ms=time_ms)) is Answer.YES


def _forms(index: Index, topic: str, ours: ComparedRecord) -> Iterator[str]:
    """Yield the forms of the records with this value, without visiting each of those."""
    index.sort("records", "topic, payload, form")
    return (form for (form,) in index.select(_FORMS, topic, digest(ours.value)))


def _content(record: ComparedRecord, form: str) -> int:
    return digest(repr((form, record.key, record.value, record.headers)).encode())
