"""Fetch events that the table no longer has from the images in its stream."""

import threading
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from bridge.core.watermark.requests import EventRange
from bridge.drivers.failures import outage
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.writer.aws_errors import error_code
from bridge.writer.dynamodb.items import Item

__all__ = ["StreamImages"]

_EXPIRED = ("TrimmedDataAccessException", "ResourceNotFoundException")

_EMPTY_RESPONSES = 1_000
"""A shard may return empty pages before a record that it has; this many count as an outage."""


class _Location(NamedTuple):
    shard: str
    sequence_number: str


class StreamImages:
    """Indexes each event's position in the stream, and re-reads the few images that are needed.

    It is thread-safe, and raises boto3's errors.

    Args:
        client: a DynamoDB Streams client.
        arn: of the stream.
    """

    def __init__(self, client: Any, arn: str, table: DynamodbTable) -> None:
        self._client = client
        self._arn = arn
        self._table = table
        self._locations: dict[str, dict[int, _Location]] = defaultdict(dict)
        self._fetched: dict[_Location, Item] = {}
        self._fetching = threading.Lock()

    def note(self, shard: str, entry: dict[str, Any]) -> None:
        """Remember the `dynamodb` part of a stream record, if it has an image."""
        if "NewImage" in entry:
            persistence_id, number = self._table.key(entry["Keys"])
            self._locations[persistence_id][number] = _Location(shard, entry["SequenceNumber"])

    def forget(self, events: Iterable[tuple[str, int]]) -> None:
        """Drop the locations of these events."""
        for persistence_id, number in events:
            known = self._locations[persistence_id]
            known.pop(number, None)
            if not known:
                del self._locations[persistence_id]

    def last_number(self, persistence_id: str) -> int:
        """Return the highest sequence number of an entity that has an image; 0 if none has."""
        return max(self._locations.get(persistence_id, ()), default=0)

    def with_deleted(self, wanted: EventRange, items: Iterable[Item]) -> Iterator[Item]:
        """Yield the table's items of a range, and in their order the images of those it lacks."""
        known = self._locations.get(wanted.persistence_id, {})
        numbers = sorted((n for n in known if wanted.first <= n <= wanted.last), reverse=True)
        for item in items:
            _, present = self._table.key(item)
            while numbers and numbers[-1] <= present:
                if (number := numbers.pop()) < present:
                    yield from self._image(known[number])
            yield item
        while numbers:
            yield from self._image(known[numbers.pop()])

    def _image(self, location: _Location) -> list[Item]:
        """Return the image, or nothing if the stream has expired it."""
        with self._fetching:  # one at a time: a shard takes five requests a second
            if location not in self._fetched:
                self._fetched = self._fetch(location)
            return [self._fetched[location]] if location in self._fetched else []

    def _fetch(self, location: _Location) -> dict[_Location, Item]:
        """Fetch one response from that position: an entity's deleted events are close together."""
        try:
            iterator = self._client.get_shard_iterator(
                StreamArn=self._arn,
                ShardId=location.shard,
                ShardIteratorType="AT_SEQUENCE_NUMBER",
                SequenceNumber=location.sequence_number,
            )["ShardIterator"]
            for _ in range(_EMPTY_RESPONSES):
                found = self._client.get_records(ShardIterator=iterator)
                iterator = found.get("NextShardIterator")
                if found["Records"] or iterator is None:
                    break
            else:
                raise outage(
                    f"the stream of table {self._table.name} returns only empty pages at record "
                    f"{location.sequence_number}",
                    "check the status of the service",
                )
        except ClientError as e:
            if error_code(e) not in _EXPIRED:
                raise
            return {}
        entries = (record["dynamodb"] for record in found["Records"])
        return {
            _Location(location.shard, entry["SequenceNumber"]): entry["NewImage"]
            for entry in entries
            if "NewImage" in entry
        }
