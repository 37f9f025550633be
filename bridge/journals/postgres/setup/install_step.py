"""The steps of an installation, and the quoted names that their statements are filled with."""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from psycopg import Cursor, sql

from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import PURGED_TABLE, STATE_TABLE, JournalTable, Relation

__all__ = ["InstallStep", "Names", "locked", "on_member", "transaction"]

_CREATED = "Created by `bridge init`; `bridge uninstall` removes it"
"""The comment that marks a schema as bridge's own. It is a stored format."""


@dataclass(frozen=True)
class InstallStep:
    """Statements that run in one transaction, or a single statement that runs outside any."""

    statements: tuple[str, ...]
    transactional: bool


class Names:
    """The quoted names of one installation; `install` and `remove` fill statements with them.

    Attributes:
        values: by placeholder.
    """

    def __init__(self, table: JournalTable) -> None:
        self.table = table
        journal = sql.Identifier(table.schema, table.table)
        sequence = sql.Identifier(table.sequence_schema, table.sequence)
        state = sql.Identifier(table.home, STATE_TABLE)
        txid = sql.Identifier(table.txid_column)
        read_table = sql.Identifier(table.read_schema, table.read_table)
        purged = sql.Identifier(table.home, PURGED_TABLE)
        lastval = sql.Identifier(table.home, "bridge_outbox_lastval")
        self.values: dict[str, sql.Composable] = {
            "home": sql.Identifier(table.home),
            "home_name": _text(sql.Identifier(table.home)),
            "created": sql.Literal(_CREATED),
            "journal": journal,
            "journal_name": _text(journal),
            "read_table": read_table,
            "read_table_name": _text(read_table),
            "purged": purged,
            "purged_name": _text(purged),
            "relation": journal,
            "state": state,
            "state_name": _text(state),
            "sequence": sequence,
            "sequence_name": _text(sequence),
            "lastval": lastval,
            "lastval_name": _text(lastval),
            "table_text": sql.Literal(table.table),
            "record": sql.Literal(_record(table)),
            "txid": txid,
            "foreign_id": sql.SQL(compose("state", "foreign_id", txid=txid)),
        }

    def fill(self, file: str, name: str, **more: sql.Composable) -> str:
        """Return a statement of any file with these names filled in."""
        return compose(file, name, **{**self.values, **more})

    def query(self, conn: Connection, name: str, **more: sql.Composable) -> Cursor[Any]:
        """Execute a statement of `state.sql`."""
        return conn.execute(self.fill("state", name, **more).encode())

    def install(self, name: str, **more: sql.Composable) -> str:
        return self.fill("install", name, **more)

    def remove(self, name: str, **more: sql.Composable) -> str:
        return self.fill("uninstall", name, **more)

    def own(self, name: str) -> sql.Identifier:
        """Return the qualified name of one of bridge's objects."""
        return sql.Identifier(self.table.home, name)


def _text(name: sql.Composable) -> sql.Literal:
    return sql.Literal(name.as_string(None))


def transaction(body: Iterable[str]) -> InstallStep:
    opening = [compose("install", name) for name in _OPENING]
    return InstallStep((*opening, *body, compose("install", "commit")), transactional=True)


_OPENING = ("begin", "lock_timeout", "search_path", "one_installer")


def locked(lock: str) -> list[str]:
    before, after, briefly = (
        compose("install", name)
        for name in ("wait_for_lock_briefly", "wait_for_statement", "hold_lock_briefly")
    )
    return [before, lock, after, briefly]


def _record(table: JournalTable) -> str:
    """Value of the key `install` in `bridge_state`."""
    return json.dumps({"layout": table.layout_name, "install": table.install, "table": table.table})


def on_member(names: Names, statement: str, member: Relation) -> str:
    return names.install(
        statement,
        index_name=sql.Identifier(member.index),
        relation=sql.Identifier(member.schema, member.name),
    )
