"""Apply a journal's row transforms and record format."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import repeat
from typing import Any, NamedTuple

from bridge.core.model.partitioners import KeyHash, java_hash
from bridge.core.model.rows import JournalRow, new_row
from bridge.records.digest import digest_header, digest_texts
from bridge.records.formats.base import RecordFormat, RowTransform, UnencodableError
from bridge.records.header_columns import HeaderColumn, framed_by_record, headers_by_record
from bridge.records.headers import (
    DIGEST_HEADER,
    FORMAT_HEADER,
    Header,
    HeaderFactory,
    ReservedHeaderError,
)
from bridge.records.lazy_records import LazyRecords
from bridge.records.outbound import OutboundRecord, new_record
from bridge.records.record_bytes import framed_headers

__all__ = ["BlockError", "Formatter"]

_OTHER_ERRORS = (UnicodeEncodeError, ReservedHeaderError, RecursionError)


class BlockError(Exception):
    """The row at `index` of a block does not fit the format.

    It must not be formatted again, because the events that wait for a schema are counted.
    """

    def __init__(self, index: int, error: UnencodableError) -> None:
        super().__init__(index, error)
        self.index, self.error = index, error


class _Block(NamedTuple):
    """For each row: its value, its last headers, and those as `framed_headers` returns them."""

    values: Sequence[bytes]
    last_headers: Sequence[Sequence[Header]]
    framed: list[bytes]


class Formatter:
    """Rewrites raw records, and adds the headers by which they can be decoded and verified.

    Args:
        source: the value of ``ce_source``.
        key_hash: picks the partition of a key that the format has changed.
    """

    def __init__(
        self,
        source: str,
        record_format: RecordFormat,
        transforms: Sequence[RowTransform] = (),
        key_hash: KeyHash = java_hash,
    ) -> None:
        self._key_hash = key_hash
        self.publishes_null = record_format.publishes_null
        self.formats_blocks = record_format.keeps_envelope
        self._format = record_format
        self._format_header = (FORMAT_HEADER, record_format.name)
        self._transforms = transforms
        self._headers = HeaderFactory(source)

    def format(
        self, stored: JournalRow, raw: OutboundRecord, partitions: int, *, deletes: bool = False
    ) -> OutboundRecord:
        """Return the record to publish for a row. Raises the errors of `RecordFormat.write`.

        Args:
            partitions: the partition count of the record's topic.
            deletes: the record is a tombstone.
        """
        # Transforms and formats know a deletion only as NULL, although JSON's null is one too.
        row = stored._replace(payload=None) if deletes else stored
        record = raw
        rewrite = self._format.tombstone if deletes else self._format.rewrite
        try:
            for transform in self._transforms:
                row = transform(row)
            if row is not stored:
                record = raw._replace(value=row.payload, headers=self._headers.envelope(row)[2])
            topic, partition, key, value, timestamp_ms, headers = rewrite(row, record)
        except (UnicodeEncodeError, ReservedHeaderError) as e:
            raise UnencodableError(f"it holds text that a record cannot hold ({e})") from e
        except RecursionError as e:
            raise UnencodableError("its payload is nested too deeply") from e
        if key != raw.key:
            partition = self._key_hash(key) % partitions
        headers = [*headers, self._format_header, digest_header(stored, value)]
        return new_record((topic, partition, key, value, timestamp_ms, headers))

    def format_block(self, raw: LazyRecords) -> LazyRecords | None:
        """Return what `format` would for each record; None if a row needs `format`.

        Raises:
            BlockError: a row is to be parked.
            BridgeError: the schema registry failed.
        """
        try:
            rows = raw.rows
            for transform in self._transforms:
                rows = list(map(transform, rows))
        except (UnencodableError, *_OTHER_ERRORS):
            return None
        columns = list(zip(*rows, strict=True))
        if self._transforms and self._headers.parts(columns) is None:
            return None
        ids, numbers, _, tags, times, event_types, _, _, places = columns
        try:
            written = self._by_column(rows, columns) or self._by_row(rows, raw)
        except _OTHER_ERRORS:
            return None
        if written is None:
            return None
        values, last_headers, framed = written
        formatted = (ids, numbers, values, tags, times, event_types, repeat(None), last_headers)
        return replace(
            raw,
            rows=list(map(new_row, zip(*formatted, places, strict=False))),
            kinds=self._headers.kinds(zip(event_types, repeat(None), tags, strict=False)),
            framed_metadata=framed,
        )

    def _by_column(self, rows: Sequence[JournalRow], columns: Sequence[Any]) -> _Block | None:
        """Return None unless the format writes these rows at once."""
        # A digest is that of the stored row, which a transform has replaced.
        if self._transforms or (written := self._format.write_block(rows)) is None:
            return None
        _, _, payloads, _, _, event_types, *_ = columns
        headers = [
            *written.headers,
            HeaderColumn(FORMAT_HEADER, [self._format.name] * len(rows)),
            HeaderColumn(DIGEST_HEADER, digest_texts(payloads, event_types, written.values)),
        ]
        return _Block(written.values, headers_by_record(headers), framed_by_record(headers))

    def _by_row(self, rows: Sequence[JournalRow], raw: LazyRecords) -> _Block | None:
        """Return None unless the topics of each row share a value."""
        write, varies, found = self._format.write, self._format.varies_by_topic, list[Any]()
        try:
            for stored, row, targets in zip(raw.rows, rows, raw.targets, strict=True):
                if not targets:  # it has no record, so it need not fit the format
                    found.append((b"", []))
                    continue
                value, headers = written = write(row, targets[0][0])
                if value is None:
                    return None
                for topic, _ in targets[1:] if varies else ():
                    if write(row, topic) != written:
                        return None
                headers += self._format_header, digest_header(stored, value)
                found.append(written)
        except UnencodableError as e:
            raise BlockError(len(found), e) from e
        values, last_headers = zip(*found, strict=True)
        return _Block(values, last_headers, list(map(framed_headers, last_headers)))
