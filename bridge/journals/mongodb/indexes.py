"""Check for the indexes that the relay's queries need."""

from collections.abc import Sequence

from bridge.journals.mongodb.client import Documents, mongodb_errors

__all__ = ["is_indexed"]


def is_indexed(documents: Documents, keys: Sequence[tuple[str, int]]) -> bool:
    """Return whether there is an index with exactly these keys."""
    with mongodb_errors("listing the indexes"):
        found = documents.index_information().values()
    return any(list(index["key"]) == list(keys) for index in found)
