"""Following a stream, against fake DynamoDB responses: moto only ever has one shard."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import Any

import pytest
from botocore.exceptions import ClientError

from bridge.core.watermark.requests import IndexKey
from bridge.errors import SetupError, UnavailableError
from bridge.journals.dynamodb.stream_index import StreamFeed
from bridge.journals.dynamodb.stream_shards import StreamShards
from bridge.journals.dynamodb.table import DynamodbTable
from tests.logs.capture import capture_logs

NOW_MS = 1_700_000_000_000
_BOUND = 2**62


class Shard:
    """A fake stream shard; `None` at the end of its records closes it."""

    def __init__(self, parent: str | None, *records: tuple[str, int, int] | None) -> None:
        self.parent = parent
        self.records = list(records)
        self.trimmed = 0
        self.empty_answers = 0


class Streams:
    """A fake of boto3's DynamoDB Streams client.

    Attributes:
        failures: error codes for the next `get_records` requests.
        requested: shards in the order in which their records were read.
    """

    def __init__(self, **shards: Shard) -> None:
        self.shards = shards
        self.failures: list[str] = []
        self.requested: list[str] = []
        self.status = "ENABLED"

    def describe_stream(self, **request: Any) -> Any:
        """Return one shard per response."""
        names = list(self.shards)
        last = request.get("ExclusiveStartShardId")
        name = names[names.index(last) + 1 if last else 0]
        end = {"EndingSequenceNumber": "9"} if None in self.shards[name].records else {}
        shard: dict[str, Any] = {"ShardId": name, "SequenceNumberRange": end}
        if self.shards[name].parent:
            shard["ParentShardId"] = self.shards[name].parent
        more = {} if name == names[-1] else {"LastEvaluatedShardId": name}
        return {"StreamDescription": {"Shards": [shard], "StreamStatus": self.status, **more}}

    def get_shard_iterator(self, **request: Any) -> Any:
        place = int(request.get("SequenceNumber", -1)) + 1
        if request["ShardIteratorType"] == "LATEST":
            place = len(self.shards[request["ShardId"]].records)
        return {"ShardIterator": f"{request['ShardId']}/{place}"}

    def get_records(self, **request: Any) -> Any:
        """Return two records at a time."""
        name, place = request["ShardIterator"].split("/")
        if self.failures:
            raise ClientError({"Error": {"Code": self.failures.pop(0)}}, "GetRecords")
        shard, begin = self.shards[name], max(int(place), self.shards[name].trimmed)
        found = shard.records[begin : begin + 2]
        if shard.empty_answers:
            found, shard.empty_answers = [], shard.empty_answers - 1
        self.requested.append(name)
        answer: dict[str, Any] = {
            "Records": [
                _record(number, *record)
                for number, record in enumerate(found, begin)
                if record is not None
            ]
        }
        if None not in found:
            answer["NextShardIterator"] = f"{name}/{begin + len(found)}"
        return answer


Follow = Callable[[Streams], StreamFeed]


def _record(place: int, pid: str, number: int, age_ms: int) -> Any:
    keys = {"pid": {"S": pid}, "seq": {"N": str(number)}}
    stored = datetime.fromtimestamp((NOW_MS - age_ms) // 1_000, UTC)
    entry = {"Keys": keys, "SequenceNumber": str(place), "ApproximateCreationDateTime": stored}
    return {"eventName": "INSERT", "dynamodb": entry}


@pytest.fixture
def follow(monkeypatch: pytest.MonkeyPatch) -> Iterator[Follow]:
    """Yield a factory for feeds whose clock advances one second each time it is read."""
    monkeypatch.setattr("bridge.journals.dynamodb.stream_index.time.sleep", lambda _: None)
    clock_ms = iter(range(NOW_MS, _BOUND, 1_000))

    def make(streams: Streams) -> StreamFeed:
        table = DynamodbTable("actor-ts", "events")
        feed = StreamFeed(StreamShards(streams, "arn", table), lambda: next(clock_ms))
        feed.connected(threads)
        return feed

    with ThreadPoolExecutor(1) as threads:
        yield make


def _read_all(
    feed: StreamFeed, after: IndexKey | None = None, until_ms: int = _BOUND
) -> list[tuple[str, int]]:
    """Return the events up to the present, in the order in which a relay finds them."""
    found: list[tuple[str, int]] = []
    for _ in range(100):
        answer = feed.read(after, until_ms, 3)
        found += [(pid, number) for _, pid, number in answer.keys]
        if answer.end is None:
            return found
        assert after is None or answer.end >= after
        after = answer.end
    raise AssertionError("it never came to the end")


def test_child_shards_are_read_after_their_parents(follow: Follow) -> None:
    streams = Streams(
        child=Shard("parent", ("p", 4, 50_000), ("p", 5, 40_000)),
        parent=Shard("forgotten", ("p", 1, 90_000), ("p", 2, 80_000), ("p", 3, 70_000), None),
        other=Shard(None, ("q", 1, 60_000), ("q", 0, 50_000)),
    )
    assert _read_all(follow(streams)) == [
        ("p", 1),
        ("p", 2),
        ("p", 3),
        ("q", 1),
        ("p", 4),
        ("p", 5),
    ]
    assert streams.requested.index("child") > max(
        place for place, name in enumerate(streams.requested) if name == "parent"
    )


def test_events_before_the_cursor_are_skipped(follow: Follow) -> None:
    streams = Streams(one=Shard(None, *(("p", nr, 100_000 - 10_000 * nr) for nr in range(1, 9))))
    assert _read_all(follow(streams), (NOW_MS - 50_000, "", 0)) == [
        ("p", 5),
        ("p", 6),
        ("p", 7),
        ("p", 8),
    ]


@pytest.mark.parametrize(
    "code", ["ExpiredIteratorException", "LimitExceededException", "ThrottlingException"]
)
def test_a_failed_request_is_retried_from_the_same_position(follow: Follow, code: str) -> None:
    streams = Streams(one=Shard(None, *(("p", nr, 90_000) for nr in range(1, 6))))
    feed = follow(streams)
    first = feed.read(None, _BOUND, 10)
    streams.failures += [code, code]
    assert _read_all(feed, first.end) == [("p", nr) for nr in range(1, 6)]


def test_trimmed_records_are_left_to_the_sweep(follow: Follow) -> None:
    streams = Streams(one=Shard(None, *(("p", nr, 90_000) for nr in range(1, 9))))
    feed = follow(streams)
    first = feed.read(None, _BOUND, 10)
    streams.shards["one"].trimmed = 5
    streams.failures.append("TrimmedDataAccessException")
    with capture_logs() as logs:
        assert _read_all(feed, first.end) == [("p", nr) for nr in (1, 2, 6, 7, 8)]
    assert [log["event"] for log in logs] == ["stream_trimmed"]


def test_downtime_of_more_than_a_day_is_reported(follow: Follow) -> None:
    for age_ms, logged in ((80_000_000, False), (90_000_000, True)):
        streams = Streams(one=Shard(None, ("p", 1, 0)))
        with capture_logs() as logs:
            assert _read_all(follow(streams), (NOW_MS - age_ms, "", 0)) == [("p", 1)]
        assert [log["event"] for log in logs] == ["stream_trimmed"] * logged


def test_a_shard_that_is_gone_is_forgotten(follow: Follow) -> None:
    streams = Streams(
        old=Shard(None, ("p", 1, 90_000), ("p", 2, 90_000)), young=Shard("old", ("p", 3, 80_000))
    )
    feed = follow(streams)
    first = feed.read(None, _BOUND, 10)
    del streams.shards["old"]
    streams.failures.append("ResourceNotFoundException")
    assert _read_all(feed, first.end) == [("p", 1), ("p", 2), ("p", 3)]


def test_a_stream_that_may_not_be_read_is_an_error(follow: Follow) -> None:
    streams = Streams(one=Shard(None, ("p", 1, 0)))
    streams.failures.append("AccessDeniedException")
    with pytest.raises(SetupError, match="stream"):
        follow(streams).read(None, _BOUND, 10)


def test_an_empty_response_is_not_the_end_of_a_closed_shard(follow: Follow) -> None:
    streams = Streams(old=Shard(None, ("p", 1, 90_000), None), new=Shard("old", ("p", 2, 80_000)))
    streams.shards["old"].empty_answers = 3
    assert _read_all(follow(streams)) == [("p", 1), ("p", 2)]


def test_late_records_of_a_shard_are_not_skipped(follow: Follow) -> None:
    streams = Streams(one=Shard(None, ("old", 1, 900_000), ("p", 1, 500_000)))
    streams.shards["one"].empty_answers = 1
    feed = follow(streams)
    assert _read_all(feed, (NOW_MS - 600_000, "", 0), NOW_MS) == []
    assert _read_all(feed, (NOW_MS + 1, "", 0)) == [("p", 1)]


@pytest.mark.parametrize("throttled", [False, True])
def test_startup_waits_for_the_stream_with_a_timeout(follow: Follow, throttled: bool) -> None:
    """Sweeps begin when the index has come to its end."""
    day = [("p", nr, 80_000_000 - nr) for nr in range(1, 1_000)]
    streams = Streams(old=Shard(None, *day, None), new=Shard("old", *day))
    streams.failures += ["LimitExceededException"] * 1_000 * throttled
    feed = follow(streams)
    with capture_logs() as logs:
        assert _read_all(feed, (NOW_MS - 1_000, "", 0), NOW_MS) == []
    assert [log["event"] for log in logs].count("stream_skipped") == 1
    streams.failures.clear()
    streams.shards["new"].records.append(("q", 1, 0))
    assert _read_all(feed, (NOW_MS + 1, "", 0)) == [("q", 1)]


def test_a_lagging_shard_is_read_even_if_another_has_filled_the_buffer(
    follow: Follow, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bridge.journals.dynamodb.stream_index._KEPT", 2)
    early = [("p", nr, 900_000 - 1_000 * nr) for nr in range(1, 12)]
    late = [("q", nr, 90_000 - 1_000 * nr) for nr in range(1, 12)]
    streams = Streams(early=Shard(None, *early), late=Shard(None, *late))
    assert _read_all(follow(streams)) == [record[:2] for record in early + late]
    assert streams.requested[:7].count("late") == 1


def test_a_disabled_stream_requires_a_reconnect(follow: Follow) -> None:
    streams = Streams(one=Shard(None, None))
    streams.status = "DISABLED"
    with pytest.raises(UnavailableError, match="switched off"):
        _read_all(follow(streams))


def test_empty_pages_do_not_show_that_older_events_are_read(follow: Follow) -> None:
    streams = Streams(one=Shard(None, ("p", 1, 60_000)))
    streams.shards["one"].empty_answers = 99
    feed = follow(streams)
    for _ in range(99):
        feed.read(None, _BOUND, 10)
        assert feed.delivered_ms() < NOW_MS - 90_000
    feed.read(None, _BOUND, 10)
    assert feed.delivered_ms() >= NOW_MS - 90_000
    assert feed.delivered_ms() < NOW_MS - 30_000


def test_an_idle_shard_counts_as_read_up_to_the_first_of_many_empty_pages(follow: Follow) -> None:
    feed = follow(Streams(one=Shard(None)))
    for _ in range(100):
        feed.read(None, _BOUND, 10)
    assert feed.delivered_ms() >= NOW_MS - 10_000
    assert feed.delivered_ms() < NOW_MS + 10_000
