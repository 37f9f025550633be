"""Check that the queries of `verify` see the content that the relay would publish."""

from collections.abc import Iterable

from bridge.core.model.limits import STAND_IN_PREFIX, EventLimits
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.journals.ports.verify import VerifySource
from bridge.journals.shared.verify.digests import record_content
from bridge.reconcile.index import RecordEntry, RowEntry
from bridge.reconcile.verification.differences import differing_parts
from bridge.records.headers import HeaderFactory, ReservedHeaderError

__all__ = ["MAX_PAYLOAD", "require_same_content"]

MAX_PAYLOAD = EventLimits().payload_bytes
_STAND_IN = STAND_IN_PREFIX.encode()


def _differences(source: VerifySource, rows: Iterable[JournalRow]) -> dict[tuple[str, int], str]:
    """Return the differing parts for each of the relay's rows that can be published."""
    rows, listed = list(rows), [e for e in source.rows() if not e[0].startswith(_STAND_IN)]
    events = {event[:2]: event for event in listed}
    assert len(events) == len(listed), "a key is repeated"
    assert set(events) <= {(row[0].encode("utf-8", "surrogatepass"), row[1]) for row in rows}
    found = {}
    for row in rows:
        if isinstance(row, UnreadableRow) or row.payload is None:
            continue
        try:
            key, headers = row.persistence_id.encode(), HeaderFactory("").of_row(row)
            encoded = {name: v if isinstance(v, bytes) else v.encode() for name, v in headers}
        except ReservedHeaderError, UnicodeEncodeError:
            continue
        content = events[key, row.sequence_nr].content
        parts: tuple[str, ...] = ("unknown",)
        if content is not None:
            record = RecordEntry("", key, 0, 0, 0, 0, *record_content(row.payload, encoded))
            parts = differing_parts(RowEntry("", key, 0, 0, 0, *content), record)
        found[row.persistence_id, row.sequence_nr] = ", ".join(parts)
    return found


def require_same_content(source: VerifySource, rows: Iterable[JournalRow]) -> None:
    """Assert that there are such rows, and that none differs."""
    found = _differences(source, rows)
    assert found
    assert {key: parts for key, parts in found.items() if parts} == {}
