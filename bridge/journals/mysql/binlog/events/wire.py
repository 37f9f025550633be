"""Read binlog events from a connection, without holding a large one in memory.

PyMySQL would assemble each event in memory, even a 1 GB row of another table.
"""

import struct
from collections.abc import Callable, Generator
from dataclasses import dataclass
from io import SEEK_CUR, BytesIO
from typing import BinaryIO, Protocol

from pymysql.err import OperationalError, raise_mysql_exception

from bridge.journals.mysql.binlog.events import kinds
from bridge.journals.mysql.binlog.events.compression import unzstd
from bridge.journals.mysql.binlog.events.forward_body import ForwardBody
from bridge.journals.mysql.binlog.events.received_bytes import ReceivedBytes

__all__ = [
    "QUERY_HEADER",
    "BinlogEvent",
    "BinlogEventReader",
    "Body",
    "packed_integer",
    "skip_to_bitmaps",
]

WHOLE_BYTES = 1_048_576
"""An event up to this size is read at once."""

QUERY_HEADER = struct.Struct("<8xB2xH")
"""The lengths of the database's name and of the status variables, which precede a statement."""

_FULL_FRAME = 0xFFFFFF  # another frame of the same packet follows
_HEADER = struct.Struct("<xIBII4xH")  # with the packet's status byte
_END, _ERROR = 0xFE, 0xFF
_INNER_HEADER = struct.Struct("<IBII4xH")
_ALGORITHM, _FULL_SIZE = 2, 3  # fields of a compressed transaction
_ZSTD = 0
_POST_HEADER_LENGTHS = 57  # offset in a format description
_CHECKSUM_BYTES = 4
_SERVER_LOST = 2013
_PACKED_SIZES = {252: 2, 253: 3, 254: 8}


class Body(Protocol):
    """The part of `BytesIO` that parsers may use; they can only skip forwards."""

    def read(self, size: int, /) -> bytes:
        """Return the next bytes."""

    def seek(self, size: int, whence: int, /) -> int:
        """Skip bytes; `whence` must be `SEEK_CUR`."""

    def tell(self) -> int:
        """Return how many bytes were read or skipped."""


@dataclass(slots=True)
class BinlogEvent:
    """An event, valid until the next one is read.

    Attributes:
        body: positioned after the common header.
        end: `body.tell()` after its last byte, without the checksum.
        post_header: length of the fixed part at the start of the body.
        time_s: when its statement began, in seconds since 1970.
    """

    kind: int
    server_id: int
    flags: int
    body: Body
    end: int
    post_header: int
    time_s: int = 0


def packed_integer(body: Body) -> int:
    """Read a length-encoded integer."""
    first = body.read(1)[0]
    size = _PACKED_SIZES.get(first)
    return first if size is None else int.from_bytes(body.read(size), "little")


def skip_to_bitmaps(event: BinlogEvent) -> int:
    """Skip a row event's header after its table id; return the size of a bitmap of its columns."""
    body = event.body
    if event.kind in kinds.WITH_EXTRA_DATA:
        body.seek(event.post_header - 8, SEEK_CUR)
        body.seek(int.from_bytes(body.read(2), "little") - 2, SEEK_CUR)
    else:
        body.seek(event.post_header - 6, SEEK_CUR)
    return (packed_integer(body) + 7) // 8


class BinlogEventReader:
    """Reads a dump of the log, starting at a format description; raises PyMySQL's errors.

    Args:
        receive: see `ReceivedBytes`.

    Attributes:
        checksum_bytes: at the end of each event.
    """

    def __init__(self, receive: Callable[[], bytes]) -> None:
        self.input = ReceivedBytes(receive)
        self.checksum_bytes = 0
        self._large: _LargePacket | None = None
        self._post_headers = b""
        self._unpacked: Generator[BinlogEvent] | None = None

    @property
    def is_between_packets(self) -> bool:
        """Whether the next event is known to be the next packet of `input`."""
        return self._large is None and self._unpacked is None

    def next(self) -> BinlogEvent:
        """Wait for the next event. A compressed transaction is replaced by its events."""
        if self._unpacked is not None:
            if (event := next(self._unpacked, None)) is not None:
                return event
            self._unpacked = None
        event = self._received()
        if event.kind == kinds.COMPRESSED_TRANSACTION and (events := _decompressed(event)):
            self._unpacked = self._events_in(events)
            return self.next()
        return event

    def close(self) -> None:
        """Release a decompressed transaction."""
        if self._unpacked is not None:
            self._unpacked.close()

    def _events_in(self, file: BinaryIO) -> Generator[BinlogEvent]:
        """Yield the events of a decompressed transaction, which have no checksums."""
        with file:
            while header := file.read(_INNER_HEADER.size):
                time_s, kind, server_id, length, flags = _INNER_HEADER.unpack(header)
                size = length - len(header)
                after = file.tell() + size
                body, end = (
                    (file, after) if size > WHOLE_BYTES else (BytesIO(file.read(size)), size)
                )
                yield BinlogEvent(kind, server_id, flags, body, end, self._fixed(kind), time_s)
                file.seek(after)

    def _fixed(self, kind: int) -> int:
        return self._post_headers[kind] if kind < len(self._post_headers) else 0

    def _received(self) -> BinlogEvent:
        if self._large is not None:
            self._large.finish()
            self._large = None
        size = _frame_size(self.input.take)
        body: Body
        if size > WHOLE_BYTES:
            body = self._large = _LargePacket(self.input.take, size)
        else:
            packet = self.input.take(size)
            if packet[0] == _ERROR:
                raise_mysql_exception(packet)
            if packet[0] == _END:
                raise OperationalError(_SERVER_LOST, "the server has ended the session")
            body = BytesIO(packet)
        time_s, kind, server_id, length, flags = _HEADER.unpack(body.read(_HEADER.size))
        if kind == kinds.FORMAT_DESCRIPTION:
            described = body.read(size - _HEADER.size)
            self._post_headers = b"\0" + described[_POST_HEADER_LENGTHS:-5]
            self.checksum_bytes = _CHECKSUM_BYTES if described[-5] == 1 else 0
        end = 1 + length - self.checksum_bytes
        return BinlogEvent(kind, server_id, flags, body, end, self._fixed(kind), time_s)


def _decompressed(event: BinlogEvent) -> BinaryIO | None:
    """Return the events of a compressed transaction; None if its format is unknown."""
    body, fields = event.body, {}
    while field := packed_integer(body):
        fields[field] = body.read(packed_integer(body))
    try:
        algorithm, size = (packed_integer(BytesIO(fields[key])) for key in (_ALGORITHM, _FULL_SIZE))
        return unzstd(body.read, event.end - body.tell(), size) if algorithm == _ZSTD else None
    except LookupError, ValueError:
        return None


class _LargePacket(ForwardBody):
    """A `Body` that is read from the connection as it is parsed."""

    def __init__(self, receive: Callable[[int], bytes], frame_size: int) -> None:
        super().__init__()
        self._receive = receive
        self._left = frame_size
        self._is_last = frame_size < _FULL_FRAME

    def finish(self) -> None:
        while self.read(WHOLE_BYTES):
            pass

    def _part(self, most: int) -> bytes:
        if not self._left and not self._is_last:
            self._left = _frame_size(self._receive)
            self._is_last = self._left < _FULL_FRAME
        part = self._receive(min(most, self._left))
        self._left -= len(part)
        return part


def _frame_size(receive: Callable[[int], bytes]) -> int:
    low, middle, high, _ = receive(4)
    return low | middle << 8 | high << 16
