"""Shared fixtures for unordered stores: writers without transactions, and in-memory heads."""

from abc import abstractmethod
from collections.abc import Mapping, Sequence

from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import JournalRow
from bridge.core.model.sharding import Shard
from bridge.core.watermark.planner import WatermarkSettings
from bridge.journals.ports.journal import JournalReader, PageLimits
from bridge.journals.watermark.health import UnorderedHealth
from bridge.journals.watermark.journal import WatermarkJournal
from bridge.journals.watermark.store import UnorderedStore
from tests.contracts.journal_subject import JournalSubject
from tests.journals.heads import KeptHeads

__all__ = ["AT_ONCE", "Row", "UnorderedSubject", "Writer"]

AT_ONCE = WatermarkSettings(
    delay_ms=0,
    backtrack_period_ms=0,
    reconcile_period_ms=0,
    hole_timeout_ms=3_600_000,
    sweep_share=1.0,
    index_period_ms=0,
)
"""Settings under which every page scans everything."""

Row = tuple[str, int, bytes | None, tuple[str, ...], int]
"""Persistence id, sequence number, payload, tags, time in ms."""


class Writer:
    """Buffers events until `commit`, because these stores have no transactions."""

    def __init__(self, subject: UnorderedSubject) -> None:
        self._subject = subject
        self._rows: list[Row] = []
        self._mark = 0

    def append(
        self,
        pid: str,
        nr: int,
        *,
        payload: bytes | None = b"{}",
        tags: Sequence[str] = ("a",),
        timestamp_ms: int = 1_000,
    ) -> None:
        self._rows.append((pid, nr, payload, tuple(dict.fromkeys(tags)), timestamp_ms))

    def savepoint(self) -> None:
        self._mark = len(self._rows)

    def rollback_to_savepoint(self) -> None:
        del self._rows[self._mark :]

    def commit(self) -> None:
        for row in self._rows:
            self._subject.write(row)

    def rollback(self) -> None:
        self._rows.clear()


class UnorderedSubject(JournalSubject):
    """An empty journal in a store without an order."""

    starts_now = False

    def __init__(self) -> None:
        super().__init__()
        self._heads = KeptHeads()

    @abstractmethod
    def make_store(self) -> UnorderedStore:
        """Create a store, not connected."""

    @abstractmethod
    def write(self, row: Row) -> None:
        """Write one event."""

    def claim(self, pid: str, last: int) -> None:
        """Reserve sequence numbers up to `last`, in layouts whose writers do so before they
        write.
        """

    def make_journal(self, limits: PageLimits, start: str) -> JournalReader:  # noqa: ARG002
        return WatermarkJournal(self.make_store(), self._heads, limits, AT_ONCE, Shard(0, 1))

    def published(self, rows: Sequence[JournalRow]) -> None:
        self._heads.commit(rows)

    def moved(self, heads: Mapping[str, PublishedHead]) -> None:
        self._heads.move(heads)

    def health(self) -> UnorderedHealth:
        """Return the health queries, with the heads that were committed."""
        return self.close_later(UnorderedHealth(self.make_store(), self._heads.view()))

    def begin(self) -> Writer:
        return Writer(self)
