"""Shorten large and deep documents, so that no row and no record makes a comparison slow.

A value is shortened in the same way wherever it stands. So a payload still equals the member of an
envelope that holds it, and the paths to its small members still work.
"""

from hashlib import blake2b
from typing import Any, Final

from bridge.records.formats.exact_json import is_deeper_than, json_text, parse_verbatim

__all__ = ["abridged", "abridged_bytes"]

_MAX_PART: Final = 8_192
"""Characters of an array or a string. Only the length of a larger array is compared."""

_MAX_DOCUMENT: Final = 65_536
"""Characters of what is left of a document. A larger one counts as plain bytes."""

_MAX_DEPTH: Final = 100


def abridged(text: str) -> str:
    """Return an ordinary value unchanged, and else one that is small and shallow."""
    if len(text) <= _MAX_PART and text.count("{") + text.count("[") <= _MAX_DEPTH:
        return text
    try:
        document = parse_verbatim(text)
    except ValueError:
        return text if len(text) <= _MAX_PART else _digest(text)
    except RecursionError:
        return _digest(text)
    if is_deeper_than(_MAX_DEPTH, document):
        return _digest(text)
    if len(text) <= _MAX_PART:
        return text
    shortened = json_text(_pruned(document))
    return shortened if len(shortened) <= _MAX_DOCUMENT else _digest(text)


def abridged_bytes(data: bytes) -> bytes:
    """Return `abridged` for bytes in any encoding."""
    return abridged(data.decode(errors="surrogateescape")).encode(errors="surrogateescape")


def _pruned(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _pruned(member) for name, member in value.items()}
    if isinstance(value, list) and len(json_text(value)) > _MAX_PART:
        return [f"{len(value)} items"]
    return abridged(value) if isinstance(value, str) else value


def _digest(text: str) -> str:
    """Return a JSON string, which any shape can hold."""
    digest = blake2b(text.encode(errors="surrogatepass"), digest_size=16).hexdigest()
    return f'"{len(text)} characters with the digest {digest}"'
