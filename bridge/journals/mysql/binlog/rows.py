"""Rows of the binary log → journal rows, byte by byte.

The library would decode texts by Python's idea of their character set, which knows less than the
server's, and payloads, which are bytes to us. So it is told that all texts are latin-1, which keeps
every byte, and each column is read here by its own character set.
"""

from codecs import charmap_decode
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from bridge.core.positions import Place
from bridge.core.rows import JournalRow
from bridge.errors import OperatorError
from bridge.journals.layouts import RowMaker

__all__ = ["LoggedRows", "RowDecoder", "UnreadableError", "keep_bytes"]

_KEEPS_BYTES = "latin-1"
_JSON = 245
_LEFT_OUT = "cols bitmap"

# MySQL's latin1 is Windows-1252 with control characters where that has none.
_LATIN1 = "".join(bytes([n]).decode("cp1252", "ignore") or chr(n) for n in range(256))

_COLUMNS = {
    "bridge": (
        "persistence_id",
        "sequence_nr",
        "payload",
        "tags",
        "timestamp_ms",
        "event_type",
        "content_type",
        "metadata",
    ),
    "actor-ts": ("persistence_id", "sequence_nr", "payload", "tags", "timestamp"),
}


class UnreadableError(OperatorError):
    """The log does not tell what was committed at a place, and never will."""


def keep_bytes(table_map: Any) -> None:
    """Let the library keep the bytes of texts in the rows that follow."""
    for column in table_map.columns:
        if column.character_set_name is not None:
            column.text_charset = column.character_set_name
            column.character_set_name = _KEEPS_BYTES


class LoggedRows:
    """Rows that were inserted together, not decoded yet: some kilobytes, or one large row."""

    def __init__(self, event: Any) -> None:
        self._event = event
        self.size: int = event.packet.event_size

    def __iter__(self) -> Iterator[tuple[Mapping[str, Any], Mapping[str, Any]]]:
        """Values by column, and why some are None."""
        for row in self._event.rows:
            yield row["values"], row["none_sources"]

    @property
    def json_columns(self) -> set[str]:
        """Those that are logged in MySQL's binary form of JSON."""
        return {column.name for column in self._event.columns if column.type == _JSON}

    @property
    def charsets(self) -> Mapping[str, str]:
        """The character sets of the text columns."""
        return {
            column.name: column.text_charset
            for column in self._event.columns
            if hasattr(column, "text_charset")
        }


class RowDecoder:
    """Makes journal rows.

    Args:
        layout: of the table.
        make: the layout's own mapping.
        shown: the journal as errors name it.
    """

    def __init__(self, layout: str, make: RowMaker, shown: str) -> None:
        self._columns = _COLUMNS[layout]
        self._make = make
        self._shown = shown

    def rows(self, logged: LoggedRows, place: Callable[[], Place]) -> Iterator[JournalRow]:
        """The rows in the order of their insertion.

        Args:
            place: gives the place of the next one.

        Raises:
            UnreadableError: a row cannot be read.
        """
        charsets = logged.charsets
        try:
            if as_json := logged.json_columns.intersection(self._columns):
                raise TypeError(f"column {min(as_json)} is JSON, not text")
            for values, sources in logged:
                yield self._row(values, sources, charsets, place())
        except (ValueError, TypeError, AttributeError, LookupError, NotImplementedError) as e:
            raise UnreadableError(
                f"journal {self._shown}: a row in the binary log cannot be read: {e!r}",
                "the log keeps it as it was written: correct the row in the table, run `bridge "
                "init`, which makes a new beginning, then `bridge cursors reanchor`",
                code="log-unreadable",
            ) from None

    def _row(
        self,
        values: Mapping[str, Any],
        sources: Mapping[str, Any],
        charsets: Mapping[str, str],
        place: Place,
    ) -> JournalRow:
        found: list[Any] = [None] * 8
        for at, name in enumerate(self._columns):
            if name not in values:
                raise ValueError(f"it has no column {name}; its columns are {', '.join(values)}")
            if sources.get(name) == _LEFT_OUT:
                raise ValueError(f"column {name} is not logged (binlog_row_image is not FULL)")
            value = values[name]
            if isinstance(value, str):
                raw = value.encode(_KEEPS_BYTES)
                value = _payload(raw, charsets[name]) if at == 2 else _text(raw, charsets[name])
            found[at] = value
        pid, nr, payload, tags, time, event_type, content_type, metadata = found
        size = None if payload is None else len(payload)
        raw_row = (pid, nr, payload, size, tags, time, event_type, content_type)
        return self._make((*raw_row, None if metadata == "{}" else metadata, *place), payload)


def _payload(raw: bytes, charset: str) -> bytes:
    """Bytes as they are stored, text as UTF-8."""
    return raw if charset in {"utf8", "ascii", "binary"} else _text(raw, charset).encode()


def _text(raw: bytes, charset: str) -> str:
    """A text in one of the character sets that `checks` lets pass, as the library calls them."""
    if charset == "cp1252":
        return charmap_decode(raw, "strict", _LATIN1)[0]
    return raw.decode("ascii" if charset == "ascii" else "utf-8")
