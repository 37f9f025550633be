"""Published heads of a shard, read from their compacted topic through a local cache."""

import sqlite3
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import persistence_id_bytes, persistence_id_text
from bridge.errors import OperatorError, UnavailableError
from bridge.kafka.admin.log_ranges import LogRangeReader
from bridge.kafka.client.errors import kafka_errors
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import LogRecord
from bridge.kafka.state.state_partition import StatePartition
from bridge.logs import get_logger
from bridge.records.published_heads import decode_head
from bridge.records.topic_facts import TopicFacts

__all__ = ["CachedOffset", "HeadsCache", "KafkaHeads"]

_log = get_logger("bridge.kafka.heads")

_CHUNK_SIZE = 20_000
"""Heads per write to the cache, which bounds the memory for reading them."""

_KEYS_PER_QUERY = 500
_LOCK_WAIT_S = 0.2

_TABLES = """
CREATE TABLE IF NOT EXISTS heads (entity BLOB PRIMARY KEY, head BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS read_up_to (
    partition INTEGER PRIMARY KEY,
    topic_id TEXT NOT NULL,
    next_offset INTEGER NOT NULL,
    leader_epoch INTEGER
);
"""


@dataclass(frozen=True, slots=True)
class CachedOffset:
    """How far a partition is cached: all records below `next_offset`.

    Attributes:
        leader_epoch: the leader epoch at the time; None if the broker does not report it.
    """

    topic_id: str
    next_offset: int
    leader_epoch: int | None


class HeadsCache:
    """Encoded heads by entity, and the offsets up to which they were read; uses little memory.

    Args:
        path: the cache file. A temporary file is used if this is None, or if the file is unusable
            or locked by another process.
    """

    def __init__(self, path: Path | None) -> None:
        self._connection = _opened(path)

    def read_up_to(self) -> dict[int, CachedOffset]:
        """Return the cached offset of each partition."""
        rows = self._connection.execute(
            "SELECT partition, topic_id, next_offset, leader_epoch FROM read_up_to"
        )
        return {partition: CachedOffset(*rest) for partition, *rest in rows}

    def clear(self) -> None:
        """Delete all heads and offsets."""
        with self._connection:
            self._connection.execute("DELETE FROM heads")
            self._connection.execute("DELETE FROM read_up_to")

    def store(
        self, partition: int, up_to: CachedOffset, heads: Iterable[tuple[bytes, bytes]]
    ) -> None:
        """Store a partition's new heads and its new offset atomically."""
        with self._connection:
            self._connection.executemany("INSERT OR REPLACE INTO heads VALUES (?, ?)", heads)
            self._connection.execute(
                "INSERT OR REPLACE INTO read_up_to VALUES (?, ?, ?, ?)",
                (partition, up_to.topic_id, up_to.next_offset, up_to.leader_epoch),
            )

    def get(self, entities: Sequence[bytes]) -> Mapping[bytes, bytes]:
        """Return the heads of those entities that have one."""
        found: dict[bytes, bytes] = {}
        for start in range(0, len(entities), _KEYS_PER_QUERY):
            some = entities[start : start + _KEYS_PER_QUERY]
            placeholders = ",".join("?" * len(some))
            query = f"SELECT entity, head FROM heads WHERE entity IN ({placeholders})"
            found.update(self._connection.execute(query, some))
        return found

    def all(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield every entity with its head."""
        yield from self._connection.execute("SELECT entity, head FROM heads")

    def close(self) -> None:
        """Close the file."""
        self._connection.close()


def _opened(path: Path | None) -> sqlite3.Connection:
    if path is not None:
        path.parent.mkdir(parents=True, exist_ok=True)
        for damaged in (False, True):
            if damaged:
                path.unlink(missing_ok=True)
            try:
                return _connected(str(path))
            except sqlite3.OperationalError:
                break  # locked by another relay, perhaps a frozen one
            except sqlite3.DatabaseError:
                continue
    return _connected("")


def _connected(file: str) -> sqlite3.Connection:
    connection = sqlite3.connect(file, timeout=_LOCK_WAIT_S, check_same_thread=False)
    try:
        connection.execute("PRAGMA locking_mode=EXCLUSIVE")
        connection.execute("PRAGMA journal_mode=WAL")
        # a power failure loses commits, never corrupts
        connection.execute("PRAGMA synchronous=NORMAL")
        connection.executescript(_TABLES)
        connection.execute("BEGIN IMMEDIATE")
        connection.commit()
    except sqlite3.Error:
        with suppress(sqlite3.Error):
            connection.close()
        raise
    return connection


class KafkaHeads:
    """Implements :class:`bridge.journals.ports.heads.HeadsView`.

    The cache is rebuilt unless it matches the topic: the same topic id, offsets within the current
    range, and no log truncation since it was written.

    Args:
        topic: fetches the topic's current facts; called by each `recall`.
        shard, shards: select the partitions to read.
        cache: the cache file; None for a temporary one.
        wait_s: how long `recall` waits for another producer's open transaction.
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
        """Read another relay's commits so far, so that `recall` has little left to read.

        Another thread may call it. It does nothing after the first `recall` or `close`.
        """
        with self._tailing:
            if not self._in_use:
                self._catch_up(stable=True)

    def recall(self) -> None:
        self._end_tailing()
        self._catch_up(stable=False)
        cache, topic = self._loaded()
        with _usable():
            read = cache.read_up_to()
        self._recalled_ends = {(topic.name, p): cached.next_offset for p, cached in read.items()}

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
        if why := self._cache_mismatch(self._topic, self._cache.read_up_to()):
            _log.info("heads_are_read_anew", why=why)
            self._cache.clear()
        self._read_new(stable=stable)

    def follow(self) -> None:
        with _usable():
            self._read_new(stable=True)

    def of(self, persistence_ids: Sequence[str]) -> Mapping[str, PublishedHead]:
        cache, _ = self._loaded()
        keys = {persistence_id_bytes(pid): pid for pid in persistence_ids}
        with _usable():
            found = cache.get(list(keys))
        decoded = {head: decode_head(head) for head in set(found.values())}
        return {keys[key]: decoded[head] for key, head in found.items()}

    def all(self) -> Iterator[tuple[str, PublishedHead]]:
        """Yield every loaded head with its persistence id."""
        cache, _ = self._loaded()
        with _usable():
            for key, head in cache.all():
                yield persistence_id_text(key), decode_head(head)

    def close(self) -> None:
        self._end_tailing()
        self._close_cache()

    def _close_cache(self) -> None:
        cache, self._cache = self._cache, None
        if cache is not None:
            cache.close()

    def _cache_mismatch(self, topic: TopicFacts, known: Mapping[int, CachedOffset]) -> str | None:
        """Return why the cache does not match the topic; None if it does."""
        if not known:
            return "there is no cache"
        if set(known) != set(self._partitions):
            return "the cache is for other partitions"
        if any(up_to.topic_id != topic.topic_id for up_to in known.values()):
            return "the cache is for another topic"
        tps = [(topic.name, partition) for partition in self._partitions]
        logs = LogRangeReader(self._settings)
        for tp, now in logs.ranges(tps).items():
            up_to = known[tp[1]]
            if not now.start <= up_to.next_offset <= now.end:
                return f"partition {tp[1]} does not contain the cached offset"
            if (
                up_to.leader_epoch is not None
                and up_to.leader_epoch != now.leader_epoch
                and up_to.next_offset > 0
                and logs.was_truncated(tp, up_to.next_offset, up_to.leader_epoch)
            ):
                return f"partition {tp[1]} lost records that the cache has"
        return None

    def _read_new(self, *, stable: bool) -> None:
        cache, topic = self._loaded()
        known = cache.read_up_to()
        tps = [(topic.name, partition) for partition in self._partitions]
        epochs = LogRangeReader(self._settings).leader_epochs(tps)
        for tp in tps:
            partition = tp[1]
            log = StatePartition(self._settings, *tp, self._wait_s)
            with kafka_errors(f"reading the published heads in {log.display_name}"):
                start = known[partition].next_offset if partition in known else 0
                end = log.checked_end(start, stable=stable)
                if start < end:
                    with log.reader() as committed:
                        for some in _chunks(committed(start, end)):
                            reached = CachedOffset(topic.topic_id, some[-1].offset + 1, epochs[tp])
                            cache.store(partition, reached, _heads(some, log.display_name))
            cache.store(partition, CachedOffset(topic.topic_id, max(start, end), epochs[tp]), ())

    def _loaded(self) -> tuple[HeadsCache, TopicFacts]:
        if self._cache is None or self._topic is None:
            raise RuntimeError("the heads were not loaded")
        return self._cache, self._topic


@contextmanager
def _usable() -> Iterator[None]:
    try:
        yield
    except sqlite3.Error as e:
        raise UnavailableError(
            f"the local cache of published heads cannot be used: {e}",
            "free disk space in TMPDIR and relay.cache_dir; the cache can be deleted",
            code="local-disk",
        ) from e


def _chunks(records: Iterator[LogRecord]) -> Iterator[list[LogRecord]]:
    while some := list(islice(records, _CHUNK_SIZE)):
        yield some


def _heads(records: Iterable[LogRecord], display_name: str) -> Iterator[tuple[bytes, bytes]]:
    for record in records:
        if record.key is None or record.value is None:
            raise OperatorError(
                f"{display_name} holds no head at offset {record.offset}",
                "another producer writes to it; grant the Write ACL to the relay only",
                code="state-unreadable",
            )
        yield record.key, record.value
