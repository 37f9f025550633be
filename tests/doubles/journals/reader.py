"""The part of the in-memory readers that does not depend on the ordering."""

from collections.abc import Callable

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.paging import PageLimits, cut_page
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError
from bridge.journals.ports.journal import JournalReader
from bridge.journals.shared.restores.witness import new_token
from tests.doubles.journals.database import MemoryDatabase
from tests.doubles.journals.identity import MemoryIdentity

__all__ = ["MemoryReader"]


class MemoryReader(JournalReader):
    """Reads a `MemoryDatabase`. Subclasses define `attach` and `read`.

    Args:
        start: ``beginning`` or ``now``: where to start without a cursor.
        token: creates witnesses.
    """

    def __init__(
        self,
        *,
        app: str,
        name: str,
        database: MemoryDatabase,
        limits: PageLimits,
        start: str = "beginning",
        token: Callable[[], str] = new_token,
        shard: int = 0,
    ) -> None:
        self._name = name
        self._database = database
        self._limits = limits
        self._start = start
        self._identity = MemoryIdentity((app, name), database, token, shard)
        self._life: int | None = None

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[list[JournalRow], bool]:
        with self._database.lock:
            self._require_attached()
            rows = [s.row for s in self._database.rows() if s.row.persistence_id == persistence_id]
            found = [row for row in rows if first <= row.sequence_nr <= last]
            return self._cut(sorted(found, key=lambda row: row.sequence_nr))

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        self._require_attached()
        return self._identity.renew(committed)

    def interrupt(self) -> None:
        """Do nothing: no call blocks."""

    def close(self) -> None:
        self._life = None

    @property
    def _log(self) -> str:
        return str(self._database.flushed)

    def _cut(self, rows: list[JournalRow]) -> tuple[list[JournalRow], bool]:
        return cut_page(rows, self._limits)

    def _require_attached(self) -> None:
        if self._life != self._database.lives:
            raise not_connected(self._name)

    def _wrong_position(self, position: Position) -> OperatorError:
        return OperatorError(
            f"journal {self._name} in memory cannot resume from {position}",
            "the cursor was written for another journal",
            code="ordering-changed",
        )
