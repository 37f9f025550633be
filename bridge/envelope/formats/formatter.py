"""Apply a journal's row transforms and record format."""

from collections.abc import Sequence

from bridge.core.model.murmur2 import murmur2
from bridge.core.model.rows import JournalRow
from bridge.envelope.digest import digest_header
from bridge.envelope.formats.base import RecordFormat, RowTransform, UnencodableError
from bridge.envelope.headers import FORMAT_HEADER, HeaderFactory, ReservedHeaderError
from bridge.envelope.outbound import OutboundRecord, new_record

__all__ = ["Formatter"]


class Formatter:
    """Rewrites raw records, and adds the headers by which they can be decoded and verified.

    Args:
        source: the value of ``ce_source``.
    """

    def __init__(
        self, source: str, record_format: RecordFormat, transforms: Sequence[RowTransform] = ()
    ) -> None:
        self.publishes_null = record_format.publishes_null
        self._rewrite = record_format.rewrite
        self._format_header = (FORMAT_HEADER, record_format.name)
        self._transforms = transforms
        self._headers = HeaderFactory(source)

    def format(self, stored: JournalRow, raw: OutboundRecord, partitions: int) -> OutboundRecord:
        """Return the record to publish for a row. Raises the errors of `RecordFormat.rewrite`.

        Args:
            partitions: the partition count of the record's topic.
        """
        row, record = stored, raw
        try:
            for transform in self._transforms:
                row = transform(row)
            if row is not stored:
                record = raw._replace(value=row.payload, headers=self._headers.envelope(row)[2])
            topic, partition, key, value, timestamp_ms, headers = self._rewrite(row, record)
        except (UnicodeEncodeError, ReservedHeaderError) as e:
            raise UnencodableError(f"it holds text that a record cannot hold ({e})") from e
        except RecursionError as e:
            raise UnencodableError("its payload is nested too deeply") from e
        if key != raw.key:
            partition = (murmur2(key) & 0x7FFFFFFF) % partitions
        headers = [*headers, self._format_header, digest_header(raw, value)]
        return new_record((topic, partition, key, value, timestamp_ms, headers))
