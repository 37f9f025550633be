"""The header that holds a cursor's manifest; see `bridge.core.relay.manifest`.

Its value is ``topic=entry,entry;topic=…``. An entry has these fields, separated by colons:
partition, producer, transaction, offset, records, the two fingerprints, and the previous offset.
The producer is empty if it is the cursor's, and so is a previous offset that does not exist.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from bridge.core.relay.manifest import Contents, Manifest, ManifestEntry
from bridge.core.relay.missing_markers import TransactionId
from bridge.errors import OperatorError, shortened
from bridge.records.headers import Header

__all__ = ["manifest_header", "manifest_of"]

_HEADER = "bridge_manifest"


def manifest_header(manifest: Manifest, producer: int) -> Header:
    """Return the header for a cursor of this producer."""
    by_topic = defaultdict(list)
    for (topic, partition), (id_, offset, (records, first, last), previous) in manifest.items():
        other = "" if id_.producer == producer else id_.producer
        before = "" if previous is None else previous
        by_topic[topic].append(
            f"{partition}:{other}:{id_.number}:{offset}:{records}:{first:x}:{last:x}:{before}"
        )
    return _HEADER, ";".join(f"{topic}={','.join(some)}" for topic, some in by_topic.items())


def manifest_of(headers: Iterable[Header], producer: int) -> Manifest | None:
    """Return the manifest of a cursor of this producer; None for formats 1 to 3, which have none.

    Raises:
        OperatorError: it cannot be decoded.
    """
    for name, value in headers:
        if name == _HEADER:
            try:
                return dict(_entries(str(value or ""), producer))
            except ValueError as e:
                raise OperatorError(
                    f"a cursor's header {_HEADER} cannot be decoded: {shortened(repr(value))}",
                    "run the version of bridge that has written it",
                    code="state-unreadable",
                ) from e
    return None


def _entries(text: str, producer: int) -> Iterator[tuple[tuple[str, int], ManifestEntry]]:
    for part in filter(None, text.split(";")):
        topic, entries = part.split("=")
        for entry in entries.split(","):
            partition, other, number, offset, records, first, last, before = entry.split(":")
            id_ = TransactionId(int(other or producer), int(number))
            contents = Contents(int(records), int(first, 16), int(last, 16))
            previous = int(before) if before else None
            yield (topic, int(partition)), ManifestEntry(id_, int(offset), contents, previous)
