"""Stored tags → tags."""

from collections.abc import Callable

from bridge.journals.layouts import readable_tags
from bridge.layouts import Layout

__all__ = ["TagReader", "tag_reader"]

TagReader = Callable[[str | None], tuple[str, ...]]

_MAX_CACHED = 10_000


def tag_reader(shape: Layout | None) -> TagReader:
    """Reader of a journal's tags, as its source gives them; none where they cannot be read."""
    known: dict[str | None, tuple[str, ...]] = {}

    def read(text: str | None) -> tuple[str, ...]:
        tags = known.get(text)
        if tags is None:
            if len(known) >= _MAX_CACHED:
                known.clear()
            tags = known[text] = tuple(readable_tags(shape, text)) if text else ()
        return tags

    return read
