"""Apply a journal's row transforms and record format to a block of raw records."""

from collections.abc import Sequence, Set
from dataclasses import replace
from typing import NamedTuple

from bridge.core.model.columns import Rows
from bridge.core.model.rows import JournalRow
from bridge.records.digest import digest_texts
from bridge.records.formats.base import RecordFormat, RowTransform, UnencodableError
from bridge.records.header_columns import HeaderColumn, last_headers
from bridge.records.headers import (
    DIGEST_HEADER,
    FORMAT_HEADER,
    OWN_HEADERS,
    Header,
    HeaderFactory,
    LastHeaders,
    ReservedHeaderError,
)
from bridge.records.outbound import OutboundRecord
from bridge.records.record_block import RecordBlock
from bridge.records.record_bytes import framed_headers

__all__ = ["Formatter"]

_ROW_ERRORS = (UnencodableError, UnicodeEncodeError, ReservedHeaderError, RecursionError)

_Errors = dict[int, UnencodableError]
"""Why some records do not fit the format, by their index."""


_Record = tuple[bytes, bytes | None, Sequence[Header], bytes]
"""A key, a value, the last headers, and those as `framed_headers` returns them."""


class _Written(NamedTuple):
    """A format's records by column, without the two headers that end all of them."""

    keys: Sequence[bytes]
    values: Sequence[bytes | None]
    last: LastHeaders


class Formatter:
    """Rewrites raw records, and adds the headers by which they can be decoded and verified.

    Args:
        source: the value of ``ce_source``.
    """

    def __init__(
        self, source: str, record_format: RecordFormat, transforms: Sequence[RowTransform] = ()
    ) -> None:
        self.publishes_null = record_format.publishes_null
        self._format = record_format
        self._transforms = transforms
        self._headers = HeaderFactory(source)

    def format(
        self, stored: Rows, raw: RecordBlock, tombstones: Set[int]
    ) -> tuple[RecordBlock, _Errors]:
        """Return the records to publish, and the errors of those whose rows are to be parked.

        A key may change, and with it the partition; that is left to the caller.

        Args:
            stored: the row of each record; at least one. The records of one row share its object.
            tombstones: the indexes of the records that delete their key.

        Raises:
            BridgeError: the schema registry failed.
        """
        errors: _Errors = {}
        rows = stored
        if self._transforms or tombstones:
            rows = self._transformed(stored, tombstones, errors)
        written = self._at_once(rows, raw) if rows is stored else None
        keys, values, last = written or self._singly(stored, rows, raw, tombstones, errors)
        digests = digest_texts(stored.payloads, stored.event_types, values)
        ending = [
            HeaderColumn(FORMAT_HEADER, [self._format.name] * len(rows)),
            HeaderColumn(DIGEST_HEADER, digests),
        ]
        own = None
        if self._format.keeps_envelope:  # the format has written the content type
            own = self._headers.own(replace(rows, content_types=[None] * len(rows), built=None))
        last = last.followed_by(last_headers(ending))
        return raw._replace(keys=keys, values=values, own=own, last=last), errors

    def _transformed(self, stored: Rows, tombstones: Set[int], errors: _Errors) -> Rows:
        """Return the rows that the format gets; one that fails stays as it is."""
        rows = list(stored)
        for at, row in enumerate(rows):
            # Transforms and formats know a deletion only as NULL, although JSON's null is one too.
            changed = row._replace(payload=None) if at in tombstones else row
            try:
                for transform in self._transforms:
                    changed = transform(changed)
                self._headers.require_valid(changed)
            except _ROW_ERRORS as e:
                errors[at] = _unencodable(e)
            else:
                rows[at] = changed
        return Rows.of(rows)

    def _at_once(self, rows: Rows, raw: RecordBlock) -> _Written | None:
        """Return None unless the format writes these rows as a block."""
        if not (self._format.keeps_envelope and all(rows.payloads)):
            return None
        try:
            if written := self._format.write_block(rows):
                return _Written(raw.keys, written.values, last_headers(written.headers))
        except _ROW_ERRORS:
            pass  # `_singly` finds the row
        return None

    def _singly(
        self, stored: Rows, rows: Rows, raw: RecordBlock, tombstones: Set[int], errors: _Errors
    ) -> _Written:
        """Write each record, but none of a row after its first error.

        The events that wait for a schema are counted as they are written.
        """
        needs_records = tombstones or not self._format.keeps_envelope
        records = self._raw_records(rows, raw) if needs_records else []
        written: list[_Record] = []
        previous, topic_matters = None, self._format.varies_by_topic or needs_records
        columns = zip(stored, rows, raw.keys, raw.targets, strict=True)
        for at, (source, row, key, [(topic, _)]) in enumerate(columns):
            is_copy, previous = source is previous, source
            if is_copy and at - 1 in errors:
                errors.setdefault(at, errors[at - 1])
            found = written[-1] if is_copy else (key, None, (), b"")
            if at not in errors and (topic_matters or not is_copy):
                try:
                    if records:
                        found = self._rewritten(row, records[at], at in tombstones)
                    else:
                        value, headers = self._format.write(row, topic)
                        found = key, value, headers, framed_headers(headers)
                except _ROW_ERRORS as e:
                    errors[at] = _unencodable(e)
            written.append(found)
        keys, values, lists, framed = zip(*written, strict=True)
        return _Written(keys, values, LastHeaders(lists, list(map(len, lists)), framed))

    def _raw_records(self, rows: Rows, raw: RecordBlock) -> list[OutboundRecord]:
        """Build the raw records of rows that may have been transformed."""
        own, last = self._headers.own(rows), self._headers.last(rows.metadata)
        return list(raw._replace(values=rows.payloads, own=own, last=last).records())

    def _rewritten(self, row: JournalRow, raw: OutboundRecord, is_tombstone: bool) -> _Record:
        record = (self._format.tombstone if is_tombstone else self._format.rewrite)(row, raw)
        headers = record.headers[OWN_HEADERS:] if self._format.keeps_envelope else record.headers
        return record.key, record.value, headers, framed_headers(headers)


def _unencodable(error: Exception) -> UnencodableError:
    if isinstance(error, UnencodableError):
        return error
    if isinstance(error, RecursionError):
        return UnencodableError("its payload is nested too deeply")
    return UnencodableError(f"it holds text that a record cannot hold ({error})")
