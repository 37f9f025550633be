"""User-defined SQL functions for the relay's queries. The trigger cannot use them: writers lack
them.
"""

import hashlib
import sqlite3

from bridge.core.model.limits import STAND_IN_PREFIX, stand_in_id
from bridge.journals.shared.rows.mapper import usable_id

__all__ = ["add_functions"]


def add_functions(conn: sqlite3.Connection) -> None:
    """Add the `bridge_` functions, and let invalid text arrive as surrogate escapes."""
    conn.text_factory = _lenient_text
    conn.create_function("bridge_utf8", 2, _utf8, deterministic=True)
    conn.create_function("bridge_key", 3, _key, deterministic=True)
    conn.create_function("bridge_digest", -1, _digest, deterministic=True)


def _digest(*values: bytes | None) -> str:
    digests = (b"-" if value is None else hashlib.sha256(value).digest() for value in values)
    return hashlib.sha256(b"".join(digests)).hexdigest()[:12]


def _lenient_text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")


def _utf8(data: bytes | None, letter: bytes) -> bytes | None:
    """Convert UTF-16 text; `letter` is an ASCII letter in the file's byte order."""
    if data is None:
        return None
    encoding = "utf-16-le" if letter[0] else "utf-16-be"
    return data[: len(data) & ~1].decode(encoding, "surrogatepass").encode("utf-8", "surrogatepass")


def _key(id_bytes: bytes | None, id_type: str, bad_number: str | None) -> str:
    """Return the persistence id to publish under: the stored one, or a stand-in."""
    data = id_bytes or b""
    text = _lenient_text(data)
    if id_type == "text" and bad_number is None and not text.startswith(STAND_IN_PREFIX):
        return usable_id(text) or ""
    found = stand_in_id(data + f"/{id_type}/{bad_number}".encode())
    is_marked = "/duplicate" in text or ":repeated/" in text  # by the trigger
    is_duplicate = text.startswith(STAND_IN_PREFIX) and is_marked
    return found.replace(":", ":duplicate ") if is_duplicate else found
