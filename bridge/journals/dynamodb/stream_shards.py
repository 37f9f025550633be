"""Poll the shards of a DynamoDB stream concurrently, each child after its parent."""

from collections import deque
from collections.abc import Mapping, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from botocore.exceptions import ClientError

from bridge.core.model.backoff import Backoff
from bridge.core.watermark.requests import IndexKey
from bridge.errors import UnavailableError
from bridge.journals.dynamodb.stream_images import StreamImages
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.logs import get_logger
from bridge.writer.aws_errors import THROTTLED, error_code

__all__ = ["POLL_MS", "StreamShards"]

_log = get_logger("bridge.journals.dynamodb")

POLL_MS = 250
"""Pause between two polls of a shard, which allows five requests a second for all its readers."""

_SHARDS_MS = 10_000
"""Pause between two listings of the shards, unless one of them has ended."""

_FRESH_MS = 5_000
"""A shard whose last record is younger than this counts as caught up."""

_EMPTY_POLLS = 100
"""An open shard has no detectable end, and may return empty pages before its records. After this
many in a row, some 25 seconds, it counts as read up to the time of the first."""

_THROTTLED = Backoff(POLL_MS, 10_000.0)


@dataclass(slots=True)
class _Shard:
    """A shard that is being followed.

    Attributes:
        begin: the iterator type to use until a record was read.
        closed: it takes no more records, so its end will be reported.
        iterator: where to resume; None: one has to be requested.
        last: sequence number of the last record that was read.
        read_up_to_ms: the time up to which it is read; None: it appears to be caught up.
        complete_to_ms: no unread record is older, whereas `read_up_to_ms` trusts one empty page.
        empty_polls: the times of the latest polls since the last record.
        poll_at_ms: when it is polled next.
        throttles: consecutive throttled requests.
    """

    name: str
    begin: str = "TRIM_HORIZON"
    closed: bool = False
    iterator: str | None = None
    last: str | None = None
    read_up_to_ms: int | None = 0
    complete_to_ms: int = 0
    empty_polls: deque[int] = field(default_factory=lambda: deque(maxlen=_EMPTY_POLLS))
    poll_at_ms: int = 0
    throttles: int = 0


class StreamShards:
    """Reads the keys of stored events. Record times are whole seconds, and are rounded up here.

    Errors are boto3's, and `UnavailableError` at the end of a stream that was switched off.

    Args:
        client: a DynamoDB Streams client.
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
    def read_up_to_ms(self) -> int | None:
        """The time up to which all shards are read; None if they are caught up."""
        times = [
            shard.read_up_to_ms
            for shard in self._followed.values()
            if shard.read_up_to_ms is not None
        ]
        return min(times, default=None)

    def delivered_ms(self) -> int:
        """Return a time such that the records of all events that were written before are read."""
        complete_to_ms = min((shard.complete_to_ms for shard in self._followed.values()), default=0)
        return complete_to_ms - _FRESH_MS  # it is compared with the writers' clocks

    def poll(self, keys: list[IndexKey], threads: Executor, now_ms: int, *, all_: bool) -> None:
        """Append the next keys of the shards that are due: all, or only the slowest ones.

        Keys that were read before an error stay in `keys`.
        """
        if now_ms >= self._list_at_ms:
            self._list(now_ms)
        read_up_to_ms = self.read_up_to_ms
        due = [shard for shard in self._followed.values() if now_ms >= shard.poll_at_ms]
        due = [shard for shard in due if all_ or shard.read_up_to_ms == read_up_to_ms]
        list(threads.map(partial(self._read, keys, now_ms), due))
        if not self._ended.isdisjoint(self._followed):
            self._list(now_ms)  # children are next

    def skip(self) -> None:
        """Skip everything up to the next `poll`."""
        listed, _ = self._describe()
        self._ended = {shard["ShardId"] for shard in listed if _is_closed(shard)}
        names = [shard["ShardId"] for shard in listed if not _is_closed(shard)]
        self._followed = {name: _Shard(name, "LATEST") for name in names}

    def _describe(self) -> tuple[Sequence[Mapping[str, Any]], str]:
        """Return all shards, and the status of the stream."""
        listed: list[Mapping[str, Any]] = []
        request = {"StreamArn": self._arn}
        while True:
            found = self._client.describe_stream(**request)["StreamDescription"]
            listed += found["Shards"]
            if "LastEvaluatedShardId" not in found:
                return listed, found["StreamStatus"]
            request["ExclusiveStartShardId"] = found["LastEvaluatedShardId"]

    def _list(self, now_ms: int) -> None:
        """Follow the shards whose parents are fully read, or expired."""
        self._list_at_ms = 0  # if this fails, it is repeated first next time
        listed, status = self._describe()
        self._ended &= {shard["ShardId"] for shard in listed}
        unread = {
            shard["ShardId"]: shard for shard in listed if shard["ShardId"] not in self._ended
        }
        if status == "DISABLED" and not unread:
            raise UnavailableError(
                f"the stream of table {self._table.name} was switched off",
                "check that the table has a stream; without one only sweeps find events",
                code="database-unavailable",
            )
        names = [name for name, shard in unread.items() if shard.get("ParentShardId") not in unread]
        self._followed = {name: self._followed.get(name, _Shard(name)) for name in names}
        for name, shard in self._followed.items():
            shard.closed = _is_closed(unread[name])
        self._list_at_ms = now_ms + _SHARDS_MS

    def _read(self, keys: list[IndexKey], now_ms: int, shard: _Shard) -> None:
        try:
            shard.iterator = shard.iterator or self._iterator(shard)
            found = self._client.get_records(ShardIterator=shard.iterator)
        except ClientError as e:
            self._recover(shard, now_ms, e)
            return
        shard.throttles, shard.poll_at_ms = 0, now_ms + POLL_MS
        shard.iterator = found.get("NextShardIterator")
        if not shard.closed:  # empty responses also occur in the middle of a shard
            shard.read_up_to_ms = None
        _note_progress(shard, found["Records"], now_ms)
        for record in found["Records"]:
            entry = record["dynamodb"]
            shard.last = entry["SequenceNumber"]
            stored_ms = (int(entry["ApproximateCreationDateTime"].timestamp()) + 1) * 1_000
            # There may be more of the same second.
            shard.read_up_to_ms = stored_ms - 1 if stored_ms < now_ms - _FRESH_MS else None
            persistence_id, number = self._table.key(entry["Keys"])
            if number > 0 and record["eventName"] != "REMOVE":
                keys.append((stored_ms, persistence_id, number))
                self.images.note(shard.name, entry)
        if shard.iterator is None:
            self._ended.add(shard.name)

    def _iterator(self, shard: _Shard) -> str:
        position = {"ShardIteratorType": shard.begin}
        if shard.last is not None:
            position = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": shard.last}
        found = self._client.get_shard_iterator(StreamArn=self._arn, ShardId=shard.name, **position)
        # if the iterator expires, its replacement must not skip records
        shard.begin = "TRIM_HORIZON"
        return str(found["ShardIterator"])

    def _recover(self, shard: _Shard, now_ms: int, error: ClientError) -> None:
        """Back off or reposition after an expected stream error; raise any other."""
        code = error_code(error)
        if code in THROTTLED:
            shard.throttles += 1
            shard.poll_at_ms = now_ms + int(_THROTTLED.delay_ms(shard.throttles))
            _log.warning("stream_throttled", shard=shard.name, pause_ms=shard.poll_at_ms - now_ms)
        elif code == "ExpiredIteratorException":
            shard.iterator = None
        elif code in ("TrimmedDataAccessException", "ResourceNotFoundException"):
            shard.iterator = shard.last = None
            if code == "ResourceNotFoundException":
                self._ended.add(shard.name)
            _log.warning("stream_trimmed", shard=shard.name, found_by="the next sweep")
        else:
            raise error


def _note_progress(shard: _Shard, records: Sequence[Mapping[str, Any]], now_ms: int) -> None:
    if records:
        stored = records[-1]["dynamodb"]["ApproximateCreationDateTime"]
        shard.complete_to_ms = int(stored.timestamp()) * 1_000
        shard.empty_polls.clear()
    elif not shard.closed:
        shard.empty_polls.append(now_ms)
        if len(shard.empty_polls) == _EMPTY_POLLS:
            shard.complete_to_ms = shard.empty_polls[0]


def _is_closed(shard: Mapping[str, Any]) -> bool:
    return "EndingSequenceNumber" in shard["SequenceNumberRange"]
