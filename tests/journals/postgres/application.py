"""An application's table of any layout in a database of its own, and bridge around it."""

from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, cast

import psycopg

from bridge.config.columns import Columns, layout_of
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.journals.postgres.db.table import Install, JournalTable
from bridge.journals.postgres.polling.health import PostgresHealth
from bridge.journals.postgres.polling.outbox import PostgresOutbox
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, Reading
from tests.contracts.outbox import parked, purge
from tests.journals.postgres.subject import PostgresSubject

__all__ = ["DEBEZIUM", "EVENTS", "MARTEN", "Application", "MakeApplication", "payloads", "problems"]

EVENTS = """
CREATE TABLE events (persistence_id text, sequence_nr bigint, payload text, tags text,
  timestamp bigint, id bigserial UNIQUE, UNIQUE (persistence_id, sequence_nr))"""

DEBEZIUM = """
CREATE TABLE outbox (id uuid DEFAULT gen_random_uuid(), aggregatetype text DEFAULT 'order',
  aggregateid text, type text DEFAULT 'T', payload json, done boolean DEFAULT false)
  PARTITION BY LIST (done);
CREATE TABLE outbox_open PARTITION OF outbox FOR VALUES IN (false);
CREATE TABLE outbox_done PARTITION OF outbox DEFAULT"""

MARTEN = """
CREATE TABLE mt_events (seq_id bigserial, id uuid DEFAULT gen_random_uuid(), stream_id varchar,
  version bigint, data jsonb DEFAULT '{}', bdata bytea, type varchar(500) DEFAULT 'placed',
  timestamp timestamptz DEFAULT now(), tenant_id varchar, mt_dotnet_type varchar,
  is_archived boolean DEFAULT false, UNIQUE (stream_id, version, is_archived))
  PARTITION BY LIST (is_archived);
CREATE TABLE hot PARTITION OF mt_events DEFAULT;
CREATE TABLE cold PARTITION OF mt_events FOR VALUES IN (true)"""


class Application(PostgresSubject):
    """Nothing is installed yet. `run` uses one session, as an application would.

    Args:
        how: ``outbox``, ``columns``, ``gaps``, or ``own`` for layout bridge.
        columns: as in the configuration.
    """

    def __init__(self, url: str, ddl: str, layout: str, how: str, **columns: Any) -> None:
        self._layout, self._how = layout, how
        super().__init__(url, self._table(columns), prepared=True)
        self.conn = self.close_later(psycopg.connect(url, autocommit=True))
        if ddl:
            self.run(ddl)

    def configure(self, **columns: Any) -> None:
        self.table = self._table(columns)

    def run(self, statement: str, *params: object) -> list[tuple[Any, ...]]:
        found = self.conn.execute(statement.encode(), params or None)
        return found.fetchall() if found.description else []

    def init(self) -> None:
        self.installer().install(None)

    def init_format_1(self) -> None:
        self.init_format(1)

    def init_format(self, number: int) -> None:
        name = f"{self._layout}-{self._how}.sql"
        self.run((Path(__file__).parent / f"format_{number}" / name).read_text())

    def findings(self, severity: str) -> str:
        found = self.installer().inspect().findings
        return "\n".join(finding.what for finding in found if finding.severity == severity)

    def health(self) -> PostgresHealth:
        return self.close_later(PostgresHealth(SqlTarget((APP, NAME), self.url, self.table)))

    def purge(self, reading: Reading, waiting: Sequence[JournalRow] = ()) -> None:
        """Purge every published copy but those that are parked."""
        entities = [parked(row.persistence_id, row.sequence_nr, row.sequence_nr) for row in waiting]
        outbox = PostgresOutbox(SqlTarget((APP, NAME), self.url, self.table))
        with closing(outbox):
            purge(outbox, reading.cursor, entities)

    def new_reader(self) -> Reading:
        """Return the reader of another `app`."""
        self.app = "second"
        try:
            return Reading(self)
        finally:
            self.app = APP

    def _table(self, columns: dict[str, Any]) -> JournalTable:
        layout = layout_of(self._layout, Columns(**columns))
        install = cast(Install, self._how) if self._how in ("outbox", "columns") else None
        return JournalTable(
            self._layout, install, "public", layout.table, self._how == "gaps", layout
        )


MakeApplication = Callable[..., Application]
"""Takes the arguments of `Application` after the URL, or `url=` for another database."""


def payloads(rows: Sequence[JournalRow]) -> list[str]:
    """Return the payloads, with ``parked`` in place of an unreadable row's."""
    return ["parked" if type(r) is UnreadableRow else (r.payload or b"").decode() for r in rows]


def problems(rows: Sequence[JournalRow]) -> list[str]:
    """Return why rows are unreadable."""
    return [row.reason for row in rows if isinstance(row, UnreadableRow)]
