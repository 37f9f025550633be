"""Test the S3 features that a journal relies on: compatible servers differ, without saying so."""

import uuid

from bridge.errors import SetupError
from bridge.writer.s3_keys import STATE
from bridge.writer.s3_objects import JournalObjects

__all__ = ["PROBES", "probe"]

PROBES = f"{STATE}probe."
"""The key prefix of the probe objects."""

_NAMES = "cadb"
"""The objects' names in the order of writing, which is neither ascending nor descending."""


def probe(objects: JournalObjects) -> None:
    """Write a few small objects, and delete them again.

    Raises:
        SetupError: the server cannot hold a journal.
    """
    stem = f"{PROBES}{uuid.uuid4().hex}-"
    try:
        fault = _fault(objects, stem)
    finally:
        for name in _NAMES:
            objects.client.delete_object(Bucket=objects.bucket, Key=objects.root + stem + name)
    if fault is not None:
        raise SetupError(
            f"the server of {objects.url()} {fault}",
            "use a server, or a version of it, with conditional writes and consistent, sorted "
            "listings; a proxy in front of it must pass all headers on",
            code="database-settings",
        )


def _fault(objects: JournalObjects, stem: str) -> str | None:
    keys = [stem + name for name in _NAMES]
    for key in keys:
        objects.put(key, b"first")
    lowest, *others = sorted(keys)
    found = objects.get(lowest)
    if found is None or list(objects.keys(stem, lowest)) != [(key, 5) for key in others]:
        return "does not show objects at once, sorted and with their sizes: events would be missed"
    if objects.put(lowest, b"second"):
        return "ignores If-None-Match: writers would overwrite each other's events"
    objects.put(lowest, b"third", replaces=found.etag)
    if objects.get(lowest) == found or objects.put(lowest, b"fourth", replaces=found.etag):
        return "does not honour If-Match: relays could not keep their witnesses"
    return None
