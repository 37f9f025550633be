"""The shards of a table's stream, each read behind its parent, several side by side."""

from collections.abc import Mapping, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from functools import partial
from typing import Any

import structlog
from botocore.exceptions import ClientError

from bridge.core.model.backoff import Backoff
from bridge.core.watermark.requests import IndexKey
from bridge.errors import UnavailableError
from bridge.journals.dynamodb.stream_images import StreamImages
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.writer.aws_errors import THROTTLED, error_code

__all__ = ["POLL_MS", "StreamShards"]

_log = structlog.get_logger("bridge.journals.dynamodb")

POLL_MS = 250
"""Pause between two looks at a shard: it can be asked five times a second, by all its readers."""

_SHARDS_MS = 10_000
"""Pause between two looks at which shards there are, unless one of them has ended."""

_FRESH_MS = 5_000
"""A shard whose last record is younger is read to its end, or nearly so."""

_THROTTLED = Backoff(POLL_MS, 10_000.0)


@dataclass(slots=True)
class _Shard:
    """One that is followed.

    Attributes:
        begin: where, if no record was read yet.
        closed: it takes no more records, so its end will be told.
        iterator: where to go on; None: it has to be asked for.
        last: sequence number of the last record that was read.
        behind_ms: up to which time it is read; None: to its end, as it seems.
        look_at_ms: when it is asked next.
        refusals: how often in a row it was asked too often.
    """

    name: str
    begin: str = "TRIM_HORIZON"
    closed: bool = False
    iterator: str | None = None
    last: str | None = None
    behind_ms: int | None = 0
    look_at_ms: int = 0
    refusals: int = 0


class StreamShards:
    """Reads the keys of stored events. Times of records are whole seconds; here each is its end.

    Errors are boto3's, and `UnavailableError` at the end of a stream that was switched off.

    Args:
        client: for streams.
        arn: of the stream.

    Attributes:
        images: of the events whose keys were read.
    """

    def __init__(self, client: Any, arn: str, table: DynamodbTable) -> None:
        self._client = client
        self._arn = arn
        self._table = table
        self._followed: dict[str, _Shard] = {}
        self._ended: set[str] = set()
        self._list_at_ms = 0
        self.images = StreamImages(client, arn, table)

    @property
    def behind_ms(self) -> int | None:
        """Up to which time all of them are read; None: to their ends."""
        times = [one.behind_ms for one in self._followed.values() if one.behind_ms is not None]
        return min(times, default=None)

    def hear(self, keys: list[IndexKey], threads: Executor, now_ms: int, *, all_: bool) -> None:
        """Add the next keys of the shards whose turn it is: all, or the ones furthest behind.

        What was read before an error is among the `keys`.
        """
        if now_ms >= self._list_at_ms:
            self._list(now_ms)
        behind_ms = self.behind_ms
        due = [one for one in self._followed.values() if now_ms >= one.look_at_ms]
        due = [one for one in due if all_ or one.behind_ms == behind_ms]
        list(threads.map(partial(self._read, keys, now_ms), due))
        if not self._ended.isdisjoint(self._followed):
            self._list(now_ms)  # children are next

    def skip(self) -> None:
        """Leave out all that is not read by the next call of `hear`."""
        listed, _ = self._describe()
        self._ended = {one["ShardId"] for one in listed if _is_closed(one)}
        names = [one["ShardId"] for one in listed if not _is_closed(one)]
        self._followed = {name: _Shard(name, "LATEST") for name in names}

    def _describe(self) -> tuple[Sequence[Mapping[str, Any]], str]:
        """All shards, and the status of the stream."""
        listed: list[Mapping[str, Any]] = []
        request = {"StreamArn": self._arn}
        while True:
            found = self._client.describe_stream(**request)["StreamDescription"]
            listed += found["Shards"]
            if "LastEvaluatedShardId" not in found:
                return listed, found["StreamStatus"]
            request["ExclusiveStartShardId"] = found["LastEvaluatedShardId"]

    def _list(self, now_ms: int) -> None:
        """Follow the shards whose parents are read to their ends, or gone."""
        self._list_at_ms = 0  # should it fail, it comes first next time
        listed, status = self._describe()
        self._ended &= {one["ShardId"] for one in listed}
        unread = {one["ShardId"]: one for one in listed if one["ShardId"] not in self._ended}
        if status == "DISABLED" and not unread:
            raise UnavailableError(
                f"the stream of table {self._table.name} was switched off",
                "check that the table has a stream; without one only sweeps find events",
                code="database-unavailable",
            )
        names = [name for name, one in unread.items() if one.get("ParentShardId") not in unread]
        self._followed = {name: self._followed.get(name, _Shard(name)) for name in names}
        for name, shard in self._followed.items():
            shard.closed = _is_closed(unread[name])
        self._list_at_ms = now_ms + _SHARDS_MS

    def _read(self, keys: list[IndexKey], now_ms: int, shard: _Shard) -> None:
        try:
            shard.iterator = shard.iterator or self._iterator(shard)
            found = self._client.get_records(ShardIterator=shard.iterator)
        except ClientError as e:
            self._refused(shard, now_ms, e)
            return
        shard.refusals, shard.look_at_ms = 0, now_ms + POLL_MS
        shard.iterator = found.get("NextShardIterator")
        if not shard.closed:  # there are empty answers in the middle of a shard, too
            shard.behind_ms = None
        for record in found["Records"]:
            entry = record["dynamodb"]
            shard.last = entry["SequenceNumber"]
            stored_ms = (int(entry["ApproximateCreationDateTime"].timestamp()) + 1) * 1_000
            # There may be more of the same second.
            shard.behind_ms = stored_ms - 1 if stored_ms < now_ms - _FRESH_MS else None
            persistence_id, number = self._table.key(entry["Keys"])
            if number > 0 and record["eventName"] != "REMOVE":
                keys.append((stored_ms, persistence_id, number))
                self.images.note(shard.name, entry)
        if shard.iterator is None:
            self._ended.add(shard.name)

    def _iterator(self, shard: _Shard) -> str:
        place = {"ShardIteratorType": shard.begin}
        if shard.last is not None:
            place = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": shard.last}
        found = self._client.get_shard_iterator(StreamArn=self._arn, ShardId=shard.name, **place)
        shard.begin = "TRIM_HORIZON"  # an iterator that expires must not leave out more
        return str(found["ShardIterator"])

    def _refused(self, shard: _Shard, now_ms: int, error: ClientError) -> None:
        """Go on later, or from another place; raise what a stream does not say at any time."""
        code = error_code(error)
        if code in THROTTLED:
            shard.refusals += 1
            shard.look_at_ms = now_ms + int(_THROTTLED.delay_ms(shard.refusals))
            _log.warning("stream_throttled", shard=shard.name, pause_ms=shard.look_at_ms - now_ms)
        elif code == "ExpiredIteratorException":
            shard.iterator = None
        elif code in ("TrimmedDataAccessException", "ResourceNotFoundException"):
            shard.iterator = shard.last = None
            if code == "ResourceNotFoundException":
                self._ended.add(shard.name)
            _log.warning("stream_trimmed", shard=shard.name, found_by="the next sweep")
        else:
            raise error


def _is_closed(shard: Mapping[str, Any]) -> bool:
    return "EndingSequenceNumber" in shard["SequenceNumberRange"]
