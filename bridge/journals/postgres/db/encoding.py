"""Read text from databases that can hold bytes without a Unicode character.

The server fails a whole statement when it cannot convert one value to UTF-8. In these databases
the relay selects text as bytes and decodes it itself.
"""

import codecs
from collections.abc import Mapping
from typing import Any, Final

from psycopg import Connection

from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.journals.shared.rows.mapper import RowMaker
from bridge.journals.shared.rows.raw import CONTENT_TYPE, TEXTS, RawRow

__all__ = ["VALID_TEXT", "client_codec", "decoding", "python_codec"]

_SINGLE_BYTE: Final[Mapping[str, str]] = {
    "LATIN3": "iso8859-3",
    **{f"ISO_8859_{part}": f"iso8859-{part}" for part in (6, 7, 8)},
    **{f"WIN{page}": f"cp{page}" for page in (874, 1250, 1251, 1252, 1253, 1254, 1255, 1257, 1258)},
}
"""Python's codecs for the single-byte encodings that have unassigned bytes."""

_UTF8: Final = (
    r"^(?:[\x01-\x7f]|(?:[\xc2-\xdf]|\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|(?:[\xe1-\xec\xee\xef]"
    r"|\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf])[\x80-\xbf])*$"
)


def _assigned_bytes(codec: str) -> str:
    unassigned = (byte for byte in range(128, 256) if not bytes([byte]).decode(codec, "ignore"))
    return "^[^" + "".join(rf"\x{byte:x}" for byte in unassigned) + "]*$"


VALID_TEXT: Final[Mapping[str, str]] = {
    "SQL_ASCII": _UTF8,
    **{name: _assigned_bytes(codec) for name, codec in _SINGLE_BYTE.items()},
}
"""For each of these encodings, a regular expression for text that the server can convert."""

_CODECS: Final[Mapping[str, str]] = {"SQL_ASCII": "utf-8", **_SINGLE_BYTE}


def client_codec(conn: Connection[Any]) -> str | None:
    """Return the codec with which the relay decodes; None if the server converts."""
    return _CODECS.get(conn.info.parameter_status("server_encoding") or "")


def python_codec(encoding: str) -> str:
    """Return the codec for a server's encoding; UTF-8, which is right for ASCII, without one."""
    name = _CODECS.get(encoding) or encoding.replace("WIN", "cp").replace("KOI8", "koi8_")
    try:
        return codecs.lookup(name).name
    except LookupError:
        return "utf-8"


def decoding(make: RowMaker, codec: str, *, text_payload: bool) -> RowMaker:
    """Wrap `make` for raw rows whose tags, event type, content type and metadata are bytes.

    Args:
        text_payload: payloads are text too, unless the row has a content type of its own.
    """

    def text(value: bytes | None) -> str | None:
        return None if value is None else value.decode(codec, "surrogateescape")

    def decoded(raw: RawRow, payload: bytes | None) -> JournalRow:
        raw = tuple(text(value) if at in TEXTS else value for at, value in enumerate(raw))
        if payload is None or not text_payload or raw[CONTENT_TYPE]:
            return make(raw, payload)
        try:
            converted = payload.decode(codec).encode()
        except UnicodeDecodeError as e:
            row = make(raw, payload)
            if isinstance(row, UnreadableRow):
                return row
            return UnreadableRow.of(row, f"byte {e.start} of its payload is invalid in {codec}")
        return make(raw, converted)

    return decoded
