"""The journal suite on the journal in memory."""

from collections.abc import Sequence
from contextlib import ExitStack

import pytest

from bridge.core.model.rows import JournalRow
from bridge.core.model.sharding import Shard
from bridge.core.watermark.planner import WatermarkSettings
from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.ports.journal import JournalReader, PageLimits
from bridge.journals.watermark.journal import WatermarkJournal
from tests.contracts.journal import JournalContract
from tests.contracts.journal_subject import APP, NAME, JournalSubject
from tests.contracts.journal_unordered import ChangeFeedJournalContract, UnorderedJournalContract
from tests.doubles.journals.database import MemoryDatabase, MemoryTransaction
from tests.doubles.journals.gaps import MemoryGaps
from tests.doubles.journals.snapshot import MemoryJournal
from tests.doubles.journals.store import MemoryFeed, MemoryUnorderedStore
from tests.doubles.journals.wal import MemoryBinlogJournal, MemoryWalJournal
from tests.journals.heads import KeptHeads


class MemoryWriting:
    def __init__(self, transaction: MemoryTransaction) -> None:
        self._transaction = transaction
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
        self._transaction.append(
            pid, nr, payload=payload, tags=tuple(tags), timestamp_ms=timestamp_ms
        )

    def savepoint(self) -> None:
        self._mark = self._transaction.savepoint()

    def rollback_to_savepoint(self) -> None:
        self._transaction.rollback_to(self._mark)

    def commit(self) -> None:
        self._transaction.commit()

    def rollback(self) -> None:
        self._transaction.rollback()


class MemorySubject(JournalSubject):
    def __init__(self) -> None:
        super().__init__()
        self._database = MemoryDatabase()
        self._copy = ExitStack()

    def make_journal(self, limits: PageLimits, start: str) -> JournalReader:
        return MemoryJournal(
            app=APP, name=NAME, database=self._database, limits=limits, start=start
        )

    def begin(self) -> MemoryWriting:
        return MemoryWriting(self._database.begin())

    def save_copy(self) -> None:
        self._copy.enter_context(self._database.restored_later())

    def restore_copy(self) -> None:
        self._copy.close()


class MemoryGapsSubject(MemorySubject):
    def make_journal(self, limits: PageLimits, start: str) -> JournalReader:
        return GapsJournal(MemoryGaps(APP, NAME, self._database), limits, start)


class MemoryLogSubject(MemorySubject):
    def __init__(self, kind: type[MemoryWalJournal]) -> None:
        super().__init__()
        self._kind = kind

    def make_journal(self, limits: PageLimits, start: str) -> JournalReader:
        return self._kind(app=APP, name=NAME, database=self._database, limits=limits, start=start)


class MemoryStoreSubject(MemorySubject):
    starts_now = False

    def __init__(self, *, indexed: bool, fed: bool = False) -> None:
        super().__init__()
        self._heads = KeptHeads()
        self._indexed = indexed
        self._feed = MemoryFeed(self._database) if fed else None

    def make_journal(self, limits: PageLimits, start: str) -> JournalReader:  # noqa: ARG002
        store = MemoryUnorderedStore(
            APP, NAME, self._database, lambda: 10_000, indexed=self._indexed, feed=self._feed
        )
        at_once = WatermarkSettings(
            delay_ms=0,
            backtrack_period_ms=0,
            reconcile_period_ms=0,
            sweep_share=1.0,
            index_period_ms=0,
        )
        return WatermarkJournal(store, self._heads, limits, at_once, Shard(0, 1))

    def published(self, rows: Sequence[JournalRow]) -> None:
        self._heads.commit(rows)


class TestMemory(JournalContract):
    @pytest.fixture
    def subject(self) -> MemorySubject:
        return MemorySubject()


class TestMemoryGaps(JournalContract):
    @pytest.fixture
    def subject(self) -> MemoryGapsSubject:
        return MemoryGapsSubject()


class TestMemoryLog(JournalContract):
    @pytest.fixture(params=[MemoryWalJournal, MemoryBinlogJournal], ids=["wal", "binlog"])
    def subject(self, request: pytest.FixtureRequest) -> MemoryLogSubject:
        return MemoryLogSubject(request.param)


class TestMemoryStore(UnorderedJournalContract):
    @pytest.fixture(params=[True, False], ids=["indexed", "swept"])
    def subject(self, request: pytest.FixtureRequest) -> MemoryStoreSubject:
        return MemoryStoreSubject(indexed=request.param)


class TestMemoryFeed(ChangeFeedJournalContract):
    @pytest.fixture
    def subject(self) -> MemoryStoreSubject:
        return MemoryStoreSubject(indexed=True, fed=True)
