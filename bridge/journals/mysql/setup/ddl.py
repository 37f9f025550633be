"""Generate the SQL for installing and uninstalling."""

from collections.abc import Sequence
from dataclasses import dataclass

from bridge.journals.mysql.binlog.setup.checks import log_privileges
from bridge.journals.mysql.db.catalog import columns
from bridge.journals.mysql.db.column_sql import literal
from bridge.journals.mysql.db.server import exact_collation
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import MysqlStatements, load
from bridge.journals.mysql.db.table import (
    BEFORE_TABLE,
    KEYS_TABLE,
    OUTBOX,
    PURGED_TABLE,
    QUEUE_TABLE,
    STATE_TABLE,
    TAGS_TABLE,
    MysqlTable,
    quoted,
)
from bridge.journals.shared.state import CHECKPOINT_KEY

__all__ = ["Ddl", "MysqlStep", "quoted_account"]

_STATE_PRIVILEGES = "SELECT, INSERT, UPDATE"


@dataclass(frozen=True)
class MysqlStep:
    """One statement.

    Attributes:
        text: as it is executed, with ``%%`` for a percent sign.
        on_journal: it briefly needs an exclusive lock on the journal.
        may_fail: a refusal is ignored, because its effect is optional or may already be in place.
    """

    text: str
    on_journal: bool = False
    may_fail: bool = False

    @property
    def sql(self) -> str:
        """The statement as it can be pasted into a client."""
        return self.text.replace("%%", "%")


class Ddl:
    """Builds the statements for one journal in the session's database."""

    def __init__(self, session: MysqlSession, table: MysqlTable) -> None:
        self._table = table
        self._polling_privileges = [
            "PROCESS",
            *([] if session.is_mariadb else ["XA_RECOVER_ADMIN"]),
        ]
        self._binlog_privileges = ", ".join(log_privileges(session))
        found = columns(session, table.table)
        self.statements = MysqlStatements(table, exact_collation(session), columns=found)

    def tables(self) -> list[MysqlStep]:
        """Return the statements that create our tables, unless they exist."""
        table = self._table
        needed = {
            "state": True,
            "before": table.reader is not None,
            "queue": table.reader is not None,
            "events": table.layout.is_own,
            "outbox": table.install is not None,
            "purged": table.install is not None,
            "tags": table.layout.tag_table is not None,
            "keys": table.has_keys,
        }
        return [self._own(f"create_{name}") for name, wanted in needed.items() if wanted]

    def lock(self) -> MysqlStep:
        """Return the statement that keeps writers and relays waiting until UNLOCK TABLES."""
        tags = self._table.layout.tag_table
        more = [f"{quoted(tags.table)} WRITE"] if tags else []
        if self._table.has_keys:
            more += [f"{KEYS_TABLE} WRITE", f"{KEYS_TABLE} AS known READ"]
        text = self.statements.get(
            "install", "lock", more="".join(f", {statement}" for statement in more)
        )
        return MysqlStep(text, on_journal=True)

    def drop_trigger(self, name: str, *, locked: bool = False) -> MysqlStep:
        """Return the statement that drops a trigger; `locked`: its table is locked already."""
        text = self.statements.get("install", "drop_trigger", trigger=name)
        return MysqlStep(text, on_journal=not locked)

    def removal(self) -> list[MysqlStep]:
        """Return the statements of `bridge uninstall`, except those for `bridge_state`."""
        table = MysqlStep(self.statements.get("install", "drop_read_table"))
        if self._table.install is None:
            return [table] if self._table.layout.is_own else []
        triggers = [self.drop_trigger(name) for name in reversed(self._table.triggers)]
        keys = [MysqlStep(load("install", "drop_keys"))] if self._table.is_unnumbered else []
        tags = [MysqlStep(load("install", "drop_tags"))] if self._table.layout.tag_table else []
        probe = MysqlStep(load("definer", "drop_probe"), may_fail=True)
        return [*triggers, probe, *tags, *keys, MysqlStep(load("install", "drop_purged")), table]

    def drop_state(self) -> MysqlStep:
        """Return the statement that drops `bridge_state`, for when it is empty."""
        return MysqlStep(load("install", "drop_state"))

    def delete_relay_state(self, relay: tuple[str, str]) -> list[MysqlStep]:
        """Return the statements that delete a journal's state rows and its outbox's checkpoints."""
        steps = [
            MysqlStep(
                f"DELETE FROM {STATE_TABLE} WHERE app = '{app}' AND journal = {literal(journal)}"
            )
            for app, journal in (("", self._table.table), relay)
        ]
        if self._table.install:
            of_outbox = f"`key` = '{CHECKPOINT_KEY}' OR (app = '' AND journal = '{OUTBOX}')"
            steps.append(MysqlStep(f"DELETE FROM {STATE_TABLE} WHERE {of_outbox}"))
        return steps

    def drop_backfill_list(self) -> list[str]:
        """Return the statements that delete a binlog reader's backfill and queue, for display."""
        app, journal = self._table.reader or ("", "")
        return [
            f"DELETE FROM {BEFORE_TABLE} WHERE app = '{app}' AND journal = '{journal}'",
            f"{load('binlog', 'drop_before')} -- only if it is empty",
            f"DELETE FROM {QUEUE_TABLE} WHERE app = '{app}' AND journal = '{journal}'",
            f"{load('outbox_table', 'drop_queue')} -- only if it is empty",
        ]

    def grants(self, account: str | None) -> list[MysqlStep]:
        """Return the grants for a relay that connects as `account`.

        Those that it can run without may fail: a managed service's administrator may lack them.
        """
        if account is None:
            return []
        to = f"TO {quoted_account(account)}"
        on_tables = [
            f"GRANT {privileges} ON {name} {to}" for name, privileges in self.table_privileges()
        ]
        temporary = f"GRANT CREATE TEMPORARY TABLES ON * {to}"
        steps = [MysqlStep(text) for text in (*on_tables, temporary)]
        names = self._polling_privileges
        if self._table.reader:
            steps.append(MysqlStep(f"GRANT {self._binlog_privileges} ON *.* {to}"))
            # The clean-up has to see the foreign keys of other tables.
            names = [] if self._table.delete_after_ms is None else ["PROCESS"]
        optional = (f"GRANT {name} ON *.* {to}" for name in names)
        return [*steps, *(MysqlStep(text, may_fail=True) for text in optional)]

    def revocation(self, account: str | None) -> list[MysqlStep]:
        """Revoke the table privileges; global ones may serve other purposes, and stay."""
        if account is None:
            return []
        return [
            MysqlStep(
                f"REVOKE {privileges} ON {name} FROM {quoted_account(account)}", may_fail=True
            )
            for name, privileges in self.table_privileges()
        ]

    def table_privileges(self) -> Sequence[tuple[str, str]]:
        """Return each quoted table with the privileges that a relay needs on it."""
        table = self._table
        state = (quoted(STATE_TABLE), _STATE_PRIVILEGES)
        clean_up = [] if table.delete_after_ms is None else [(quoted(table.table), "DELETE")]
        if table.install is None:
            # For the clean-up, and for the list of a re-anchoring.
            on_before = "SELECT, INSERT, DELETE" if table.is_unnumbered else "SELECT"
            own = [(quoted(BEFORE_TABLE), on_before)] if table.reader else []
            own += [(quoted(QUEUE_TABLE), on_before)] if table.cleans_up else []
            marking = [(quoted(table.table), "UPDATE")] if table.mark_sent else []
            return [(quoted(table.table), "SELECT"), state, *own, *clean_up, *marking]
        # Without TRIGGER the relay could not see whether the trigger is there.
        journals = [(quoted(name), "SELECT, TRIGGER") for name in table.triggers.values()]
        outbox = (quoted(table.read_table), "SELECT, DELETE")
        tags = [(quoted(TAGS_TABLE), "SELECT, DELETE")] if table.layout.tag_table else []
        keys = [(quoted(KEYS_TABLE), "SELECT, DELETE")] if table.has_keys else []
        purged = (quoted(PURGED_TABLE), "SELECT, INSERT, UPDATE" + ", DELETE" * table.is_unnumbered)
        return [*journals, *tags, *keys, outbox, purged, state, *clean_up]

    def updated_columns(self) -> dict[str, str]:
        """Return for each quoted table one of the columns that a relay may update."""
        found = {quoted(STATE_TABLE): "`value`", quoted(PURGED_TABLE): "last_nr"}
        if (sent := self._table.layout.sent) is not None:
            found[quoted(self._table.table)] = quoted(sent.column)
        return found

    def _own(self, name: str) -> MysqlStep:
        return MysqlStep(self.statements.get("bridge", name))


def quoted_account(account: str) -> str:
    """Quote ``user``, ``user@host`` or ``role``, which MariaDB's catalog writes as ``role@``."""
    name, at, host = account.rpartition("@")
    return f"{literal(name)}@{literal(host)}" if at and host else literal(name or account)
