"""Published heads of a shard, read from their compacted topic through a local cache."""

import sqlite3
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import islice
from pathlib import Path

import structlog
from confluent_kafka import KafkaException

from bridge.core.model.published_head import PublishedHead
from bridge.envelope.parked_codec import persistence_id_bytes
from bridge.envelope.published_heads import decode_head
from bridge.envelope.records import TopicFacts
from bridge.errors import OperatorError, UnavailableError
from bridge.kafka.admin.log_ranges import LogRangeReader
from bridge.kafka.client.errors import to_bridge_error
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.state.heads_cache import CachedOffset, HeadsCache
from bridge.kafka.state.state_partition import LogRecord, StatePartition

__all__ = ["KafkaHeads"]

_log = structlog.get_logger("bridge.kafka.heads")

_STORED_AT_ONCE = 20_000
"""Heads of one write to the cache: it bounds the memory that reading them takes."""


class KafkaHeads:
    """See :class:`bridge.journals.watermark.store.HeadsView`.

    The cache is trusted only as far as it stands for records that are still there: of the same
    topic, below its end, and of no leader whose records were replaced by others. Else it is built
    anew.

    Args:
        topic: facts of the topic by now, asked at each `recall`.
        shard, shards: whose heads; those of its partitions.
        cache: file of the cache; None: none that outlives the relay.
        wait_s: how long `recall` waits for a foreign open transaction.
    """

    def __init__(
        self,
        settings: KafkaSettings,
        topic: Callable[[], TopicFacts],
        shard: int,
        shards: int,
        cache: Path | None,
        wait_s: float = 30.0,
    ) -> None:
        self._settings = settings
        self._facts = topic
        self._shard = (shard, shards)
        self._partitions: Sequence[int] = ()
        self._path = cache
        self._wait_s = wait_s
        self._topic: TopicFacts | None = None
        self._cache: HeadsCache | None = None
        self._tailing = threading.Lock()
        self._in_use = False
        self._recalled_ends: dict[PartitionId, int] = {}

    def tail(self) -> None:
        """Take what another relay has committed so far, so that `recall` has little left to read.

        It may be called by another thread, and does nothing from the first `recall` or `close` on.
        """
        with self._tailing:
            if not self._in_use:
                self._catch_up(stable=True)

    def recall(self) -> None:
        """See the protocol."""
        self._end_tailing()
        self._catch_up(stable=False)
        cache, topic = self._recalled()
        with _usable():
            read = cache.read_up_to()
        self._recalled_ends = {(topic.name, p): one.next_offset for p, one in read.items()}

    def take_recalled_ends(self) -> Mapping[PartitionId, int]:
        """Return, once, the end offsets up to which the last `recall` has read."""
        ends, self._recalled_ends = self._recalled_ends, {}
        return ends

    def _end_tailing(self) -> None:
        with self._tailing:
            self._in_use = True

    def _catch_up(self, *, stable: bool) -> None:
        try:
            self._check_and_read(stable=stable)
        except sqlite3.Error as e:
            _log.warning("cache_of_heads_is_damaged", error=str(e))
            self._close_cache()
            self._path = None
            with _usable():
                self._check_and_read(stable=stable)

    def _check_and_read(self, *, stable: bool) -> None:
        self._topic = self._facts()
        number, count = self._shard
        self._partitions = range(number, self._topic.partitions, count)
        if self._cache is None:
            self._cache = HeadsCache(self._path)
        if why := self._distrust(self._topic, self._cache.read_up_to()):
            _log.info("heads_are_read_anew", why=why)
            self._cache.clear()
        self._go_on(stable=stable)

    def follow(self) -> None:
        """See the protocol."""
        with _usable():
            self._go_on(stable=True)

    def of(self, persistence_ids: Sequence[str]) -> Mapping[str, PublishedHead]:
        """See the protocol."""
        cache, _ = self._recalled()
        keys = {persistence_id_bytes(pid): pid for pid in persistence_ids}
        with _usable():
            found = cache.get(list(keys))
        return {keys[key]: decode_head(head) for key, head in found.items()}

    def close(self) -> None:
        """See the protocol."""
        self._end_tailing()
        self._close_cache()

    def _close_cache(self) -> None:
        cache, self._cache = self._cache, None
        if cache is not None:
            cache.close()

    def _distrust(self, topic: TopicFacts, known: Mapping[int, CachedOffset]) -> str | None:
        """Why what the cache stands for is not what the topic holds; None if it is."""
        if not known:
            return "there is no cache"
        if set(known) != set(self._partitions):
            return "the cache is of other partitions"
        if any(up_to.topic_id != topic.topic_id for up_to in known.values()):
            return "the cache is of another topic"
        places = [(topic.name, partition) for partition in self._partitions]
        logs = LogRangeReader(self._settings)
        for place, now in logs.ranges(places).items():
            up_to = known[place[1]]
            if not now.start <= up_to.next_offset <= now.end:
                return f"partition {place[1]} does not reach to where the cache was read"
            if (
                up_to.leader_epoch is not None
                and up_to.leader_epoch != now.leader_epoch
                and up_to.next_offset > 0
                and logs.was_truncated(place, up_to.next_offset, up_to.leader_epoch)
            ):
                return f"partition {place[1]} lost records that the cache has"
        return None

    def _go_on(self, *, stable: bool) -> None:
        cache, topic = self._recalled()
        known = cache.read_up_to()
        places = [(topic.name, partition) for partition in self._partitions]
        epochs = LogRangeReader(self._settings).leader_epochs(places)
        for place in places:
            partition = place[1]
            log = StatePartition(self._settings, *place, self._wait_s)
            try:
                start = known[partition].next_offset if partition in known else 0
                end = log.end_behind(start, stable=stable)
                if start < end:
                    with log.reader() as committed:
                        for some in _chunks(committed(start, end)):
                            behind = CachedOffset(
                                topic.topic_id, some[-1].offset + 1, epochs[place]
                            )
                            cache.store(partition, behind, _heads(some, log.shown))
            except KafkaException as e:
                raise to_bridge_error(e, f"reading the published heads in {log.shown}") from e
            cache.store(partition, CachedOffset(topic.topic_id, max(start, end), epochs[place]), ())

    def _recalled(self) -> tuple[HeadsCache, TopicFacts]:
        if self._cache is None or self._topic is None:
            raise RuntimeError("the heads were not recalled")
        return self._cache, self._topic


@contextmanager
def _usable() -> Iterator[None]:
    try:
        yield
    except sqlite3.Error as e:
        raise UnavailableError(
            f"the local cache of published heads cannot be used: {e}",
            "check the free space in relay.cache_dir; the cache can be deleted",
            code="local-disk",
        ) from e


def _chunks(records: Iterator[LogRecord]) -> Iterator[list[LogRecord]]:
    while some := list(islice(records, _STORED_AT_ONCE)):
        yield some


def _heads(records: Iterable[LogRecord], shown: str) -> Iterator[tuple[bytes, bytes]]:
    for record in records:
        if record.key is None or record.value is None:
            raise OperatorError(
                f"{shown} holds no head at offset {record.offset}",
                "somebody else writes to it; take the right to write from all but the relay",
                code="state-unreadable",
            )
        yield record.key, record.value
