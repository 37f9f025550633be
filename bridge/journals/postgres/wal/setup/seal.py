"""Seal a journal with a guard that refuses new events, and that `pg_upgrade` carries over.

The record in `bridge_state` is written once the guard is in place and the WAL has no event after
the cursors. While both exist, these cursors have read everything.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager

from psycopg import sql
from psycopg.rows import TupleRow

from bridge.core.model.cursor import Cursor
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import Position, WalPosition
from bridge.errors import OperatorError, SetupError
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.table_set import members_of
from bridge.journals.postgres.setup.install_step import transaction
from bridge.journals.postgres.setup.lock_retry import execute
from bridge.journals.postgres.wal.setup.message_seal import Lockout
from bridge.journals.postgres.wal.setup.seal_record import SealRecord, seal_record
from bridge.journals.postgres.wal.setup.slot_creation import drop_slot
from bridge.journals.postgres.wal.slot import SEALED_KEY, WalDatabase, damage, require_slot
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.lock_retry import LockRetry

__all__ = ["WalSeal"]

_LABEL = "bridge install"


class _Constraints:
    """The guard of tables: a CHECK constraint that no row passes. See `Lockout` for the methods."""

    def __init__(self, database: WalDatabase) -> None:
        self._database = database

    def gap(self) -> str | None:
        if unsealed := self._unsealed():
            return f"table {unsealed[0].as_string(None)} lacks the constraint {self._database.seal}"
        return None

    def check(self) -> None:
        """Do nothing: a constraint binds every role and session."""

    def apply(self) -> None:
        for table in self._unsealed():  # the lock waits for the writers' open transactions
            self._alter(self._database.statement("seal", member=table))

    def lift(self) -> bool:
        if is_sealed := bool(self._sealed()):
            self._alter(self._database.statement("unseal"))
        return is_sealed

    def _sealed(self) -> set[TupleRow]:
        return set(self._database.execute("sealed"))

    def _unsealed(self) -> list[sql.Identifier]:
        table = self._database.table
        tables = [(table.schema, table.table)]
        if table.is_pattern:
            tables = [
                (member.schema, member.name) for member in members_of(self._database.conn, table)
            ]
        sealed = self._sealed()
        return [sql.Identifier(*member) for member in tables if member not in sealed]

    def _alter(self, statement: str) -> None:
        execute(self._database.conn, self._database.table, [transaction([statement])], LockRetry())


class WalSeal:
    """A `Seal`. To change it, the role must own the tables, or for messages the database."""

    def __init__(self, target: SqlTarget[JournalTable]) -> None:
        self._url = target.url
        self._table = target.table

    def apply(
        self,
        cursors: Sequence[Cursor],
        end_of: Callable[[Cursor], Position],
        accepted: Collection[str] = (),
    ) -> None:
        fingerprints = set(map(_fingerprint, cursors))
        with self._connection() as database:
            record = seal_record(database)
            if (
                record is None
                or record.last_numbers.keys() != fingerprints
                or self._guard(database, record.accepted).gap()
            ):
                guard = self._guard(database, accepted)
                for cursor in cursors:  # so that the usual refusals fail no writer
                    end_of(cursor)
                guard.check()
                database.write_state(SEALED_KEY, "")
                try:
                    guard.apply()
                    numbers = {
                        _fingerprint(cursor): last_number(end_of(cursor)) for cursor in cursors
                    }
                except OperatorError, SetupError:
                    guard.lift()
                    raise
                _, slot = require_slot(database.conn, self._table)
                record = SealRecord(slot.began, numbers, [*accepted])
                database.write_state(SEALED_KEY, record.text)
            drop_slot(database)

    def new_positions(self, cursors: Sequence[Cursor]) -> Mapping[int, Position] | None:
        with self._connection() as database:
            if (record := seal_record(database)) is None:
                return None
            _, slot = require_slot(database.conn, self._table)
            if damage(slot, database.slot_status()) is not None:
                raise OperatorError(
                    f"journal {self._table.display_name} is sealed, and has no replication slot",
                    "run `bridge init`, then this command again",
                    code="reanchor-refused",
                )
            if slot.began == record.began:  # `apply` was interrupted before it dropped the slot
                return {}
            sealed = {
                cursor.shard: WalPosition(slot.began, 0, number)
                for cursor in cursors
                if (number := record.last_numbers.get(_fingerprint(cursor))) is not None
            }
            if sealed and (gap := self._guard(database, record.accepted).gap()):
                raise OperatorError(
                    f"journal {self._table.display_name}: {gap}, so it may have had events that no "
                    "relay has read",
                    "run `bridge cursors reanchor` without --same-history. It publishes the rows "
                    "that were not deleted; deleted rows and messages from that time are lost",
                    code="reanchor-refused",
                )
            return sealed

    def accepted(self) -> Sequence[str]:
        with self._connection() as database:
            record = seal_record(database)
        return record.accepted if record and self._table.message_prefix else ()

    def lift(self) -> bool:
        with self._connection() as database:
            was_sealed = self._guard(database, ()).lift()
            if seal_record(database) is not None:
                database.write_state(SEALED_KEY, "")
            return was_sealed

    def _guard(self, database: WalDatabase, accepted: Collection[str]) -> Lockout | _Constraints:
        if self._table.message_prefix:
            return Lockout(database, accepted)
        return _Constraints(database)

    @contextmanager
    def _connection(self) -> Iterator[WalDatabase]:
        with (
            closing(connect(self._url, _LABEL)) as conn,
            database_errors(f"the seal of journal {self._table.display_name}"),
        ):
            self._table = located(conn, self._table)
            yield require_slot(conn, self._table)[0]


def _fingerprint(cursor: Cursor) -> str:
    lsn = cursor.position.lsn if isinstance(cursor.position, WalPosition) else None
    return f"{cursor.shard}/{cursor.identity.witness}/{cursor.rows}/{lsn}"
