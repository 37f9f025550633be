"""Decompress binlog events: MariaDB's `log_bin_compress` and MySQL's compressed transactions."""

import zlib
from collections.abc import Callable
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import BinaryIO

import cramjam

from bridge.errors import UnavailableError
from bridge.journals.mysql.binlog.events.forward_body import ForwardBody

__all__ = ["InflatedBody", "unzstd"]

IN_MEMORY_BYTES = 16_777_216
"""A larger transaction is decompressed into a temporary file."""

_CHUNK_BYTES = 1_048_576
_LENGTH_BYTES = 0x07


class InflatedBody(ForwardBody):
    """The compressed rest of a MariaDB event, as a `Body` that is inflated as it is parsed.

    Args:
        read: returns the event's next bytes.
        size: how many it has left.

    Attributes:
        end: the size after decompression.
    """

    def __init__(self, read: Callable[[int], bytes], size: int) -> None:
        super().__init__()
        width = read(1)[0] & _LENGTH_BYTES
        self.end = int.from_bytes(read(width), "big")
        self._read = read
        self._left = size - 1 - width
        self._inflater = zlib.decompressobj()
        self._chunk = BytesIO()

    def _part(self, most: int) -> bytes:
        while not (part := self._chunk.read(most)) and not self._inflater.eof:
            data = self._inflater.unconsumed_tail
            if not data:
                data = self._read(min(self._left, _CHUNK_BYTES))
                self._left -= len(data)
            inflated = self._inflater.decompress(data, _CHUNK_BYTES)
            if not data and not inflated:
                raise zlib.error("the compressed data is incomplete")
            self._chunk = BytesIO(inflated)
        return part


def unzstd(read: Callable[[int], bytes], size: int, full_size: int) -> BinaryIO:
    """Return the next `size` bytes, decompressed to `full_size`; the caller closes the result.

    Raises:
        ValueError: they are not in the Zstandard format.
        UnavailableError: a temporary file cannot be written.
    """
    if full_size <= IN_MEMORY_BYTES:
        try:
            return BytesIO(cramjam.zstd.decompress(read(size)))
        except cramjam.DecompressionError as e:
            raise ValueError(str(e)) from None
    try:
        with TemporaryDirectory(ignore_cleanup_errors=True) as folder:
            packed, plain = Path(folder, "packed"), Path(folder, "plain")
            with packed.open("wb") as file:
                for left in range(size, 0, -_CHUNK_BYTES):
                    file.write(read(min(left, _CHUNK_BYTES)))
            cramjam.zstd.decompress_into(cramjam.File(str(packed)), cramjam.File(str(plain)))
            return plain.open("rb")
    except (OSError, cramjam.DecompressionError) as e:  # the library reports a full disk so, too
        raise UnavailableError(
            f"cannot decompress a transaction of the binary log into a temporary file: {e}",
            f"point TMPDIR to a disk with {size + full_size:,} free bytes",
            code="local-disk",
        ) from e
