"""Create the adapters of PostgreSQL, MySQL and SQLite, which all take the same arguments."""

from collections.abc import Callable
from dataclasses import dataclass

from bridge.config.values import StandbyCount
from bridge.core.model.cursor import Cursor
from bridge.journals.ports.backend import ReaderOptions, Target, VerifyOptions
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader
from bridge.journals.ports.outbox import Outbox
from bridge.journals.ports.outbox_table import OutboxTable
from bridge.journals.ports.verify import VerifySource

__all__ = ["SqlFactories", "SqlTarget"]


@dataclass(frozen=True)
class SqlTarget[Table]:
    """A `Target` with its URL read, and its table described in the backend's terms.

    Attributes:
        relay: (app, journal).
        url: of the writable primary; see `Target.url`.
        start: ``beginning`` or ``now``: where a reader starts without a cursor.
        standbys: how many standbys must have flushed a row before a reader returns it.
        retention_ms: how long published rows stay in the outbox.
    """

    relay: tuple[str, str]
    url: str
    table: Table
    start: str = "beginning"
    standbys: StandbyCount = 0
    retention_ms: int = 0


@dataclass(frozen=True, kw_only=True)
class SqlFactories[Table]:
    """The `Factories` of one backend and ordering, from the constructors of its adapters."""

    table_of: Callable[[Target], Table]
    new_reader: Callable[[SqlTarget[Table], ReaderOptions], JournalReader]
    new_installer: Callable[[SqlTarget[Table]], Installer]
    new_health: Callable[[SqlTarget[Table]], JournalHealth]
    new_outbox: Callable[[SqlTarget[Table]], Outbox] | None
    new_source: Callable[[str, Table, Cursor | None, int | None], VerifySource]
    new_table: Callable[[SqlTarget[Table]], OutboxTable] | None = None

    def reader(self, target: Target, options: ReaderOptions) -> JournalReader:
        return self.new_reader(self._resolved(target), options)

    def installer(self, target: Target) -> Installer:
        return self.new_installer(self._resolved(target))

    def health(self, target: Target, _: HeadsView) -> JournalHealth:
        return self.new_health(self._resolved(target))

    def outbox(self, target: Target) -> Outbox | None:
        purges = target.purges_outbox or target.journal.capabilities.has_slot
        return self.new_outbox(self._resolved(target)) if self.new_outbox and purges else None

    def outbox_table(self, target: Target) -> OutboxTable | None:
        """Return None if the backend reads no outbox tables."""
        return self.new_table(self._resolved(target)) if self.new_table else None

    def verify_source(self, target: Target, options: VerifyOptions) -> VerifySource:
        table = self.table_of(target)
        return self.new_source(target.url, table, options.cursor, options.max_payload_bytes)

    def _resolved(self, target: Target) -> SqlTarget[Table]:
        journal = target.journal
        return SqlTarget(
            target.relay,
            target.url,
            self.table_of(target),
            journal.start,
            journal.standbys,
            journal.outbox_retention_ms,
        )
