"""Read a database's catalog, a few rows and the role's privileges, in read-only transactions."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import starmap
from pathlib import Path
from typing import Any, Final, NamedTuple
from uuid import UUID

from sqlalchemy import (
    Connection,
    NullPool,
    column,
    create_engine,
    literal_column,
    or_,
    select,
    table,
    true,
)
from sqlalchemy import text as statement
from sqlalchemy.exc import DBAPIError
from sqlalchemy.sql import ColumnElement, quoted_name

from bridge.adopt.config_text import validated
from bridge.adopt.discover.abridged import abridged, abridged_bytes
from bridge.adopt.discover.guessing import status_columns
from bridge.adopt.discover.tables import ColumnFacts, Obstacle, SampledRow, TableFacts
from bridge.config.backends.known import backend_of, url_problem
from bridge.core.model.gtids import gtid_tag
from bridge.drivers.engines import connection_error, limit_waits, require_extra, set_up_mysql
from bridge.drivers.failures import outage, refused
from bridge.drivers.session_settings import POSTGRES_DEFAULTS, TEXT_FORMS, local_settings
from bridge.drivers.urls import sqlalchemy_url
from bridge.errors import ConfigError, SetupError
from bridge.journals.shared.named_sql import like_pattern, named_statements
from bridge.layouts import THIRD_PARTY_LAYOUTS, Layout
from bridge.relay.risks import set_up_risks

__all__ = ["BINLOG_SETTINGS", "DatabaseSurvey", "sampled_value"]

_TIMEOUT_S: Final = 10
_ROWS: Final = 20
_NEWEST_ROWS: Final = 2_000
_NEWEST_BYTES: Final = 16 * 2**20
_FETCHED_ROWS: Final = 20
_STATUS_ROWS: Final = 10_000
"""The newest rows may all be waiting, so the values of a status come from more rows."""
_STATUS_LIMIT: Final = 64
_VALUE_LIMIT: Final = 2**20
"""Characters of a sampled value. A row with a longer one, which few topics take, is left out."""

_KINDS: Final = {
    "uuid": r"uuid|binary\(16\)",
    "boolean": r"bool(ean)?|bit|tinyint\(1\)",
    "array": r"(text|character varying)\[\]",
    "text": r"(tiny|medium|long|ci)?text|n?(var)?char(acter)?( varying)?(\(\d+\))?|clob",
    "enum": "enum",
    "json": "jsonb?",
    "bytes": "bytea|(medium|long)?blob|varbinary",
    "integer": "(tiny|small|medium|big)?int(eger)?",
    "time": "timestamp( with(out)? time zone)?|datetime",
}
BINLOG_SETTINGS: Final = {
    "log_bin": "ON",
    "binlog_format": "ROW",
    "binlog_row_image": "FULL",
    "binlog_row_metadata": "FULL",
    "gtid_mode": "ON",
    "binlog_order_commits": "ON",
    "sync_binlog": "1",
    "innodb_flush_log_at_trx_commit": "1",
}
_TRUST: Final = (
    "set log_bin_trust_function_creators = ON (on a managed service: in its parameter group or "
    "flags)"
)
_STEPS: Final = {
    "gtid_mode": ", after enforce_gtid_consistency, by way of OFF_PERMISSIVE and ON_PERMISSIVE"
}
_TAG_TABLES: Final = {
    layout.tag_table.table for layout in THIRD_PARTY_LAYOUTS.values() if layout.tag_table
}
_GRANT: Final = re.compile(r"GRANT (.+?) ON (?:\*|`(.+)`)\.\* TO ")


class CatalogColumn(NamedTuple):
    """A column as the catalog lists it. MariaDB, MySQL and SQLite give each flag as 0 or 1.

    Attributes:
        base_type: without most lengths, and with a domain resolved.
        rises: the database assigns its values from a sequence.
        has_default: one other than NULL.
        declared_type: with its length or precision.
        declares_default: on PostgreSQL also for ``DEFAULT NULL``.
    """

    schema: str
    table: str
    name: str
    base_type: str
    nullable: bool
    rises: bool
    has_default: bool
    declared_type: str
    declares_default: bool


class DatabaseSurvey:
    """Queries the database of a URL. Each call uses a connection of its own."""

    def __init__(self, url: str) -> None:
        if problem := url_problem(url):
            raise ConfigError(f"DATABASE_URL {problem}")
        self.url = url
        self._backend = backend_of(url)
        self.dialect = self._backend.name
        if (name := self.dialect) not in ("postgresql", "mysql", "sqlite"):
            what = f"discover does not support {self._backend.title}"
            raise SetupError(what, "write bridge.yaml by hand", code="unsupported")
        parsed = sqlalchemy_url(url, "DATABASE_URL")
        # The dialect `mysql` serves both products, whichever the URL names.
        parsed = parsed.set(drivername=f"{name}+{parsed.get_driver_name()}")
        require_extra(parsed)
        self.name = parsed.database or ""
        if name == "sqlite" and not Path(self.name).is_file():  # connecting would create it
            raise refused("database-unknown", f"SQLite: cannot open {self.name}")
        self._sql = named_statements("bridge.adopt.discover", name)
        self._engine = create_engine(parsed, poolclass=NullPool)
        limit_waits(self._engine)
        if name == "mysql":
            set_up_mysql(self._engine)

    def tables(self) -> list[TableFacts]:
        """Return all tables that the role can see. Only tables of tags come with rows."""
        columns: dict[tuple[str, str], dict[str, ColumnFacts]] = defaultdict(dict)
        keys: dict[tuple[str, str], dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
        partitioned: dict[tuple[str, str], list[str]] = defaultdict(list)
        with self._reading() as conn:
            for listed in self._columns(conn, "readable"):
                kinds = (k for k in _KINDS if re.fullmatch(_KINDS[k], listed.base_type.lower()))
                owner = listed.schema if self.dialect == "postgresql" else "", listed.table
                columns[owner][listed.name] = ColumnFacts(
                    kind=next(kinds, "other"),
                    nullable=bool(listed.nullable),
                    rises=bool(listed.rises),
                    has_default=bool(listed.has_default),
                    type_name=listed.base_type,
                )
            for schema, name, index, column_name in self._rows(conn, "unique_keys"):
                keys[schema, name][index].add(column_name)
            if "partition_keys" in self._sql:
                for schema, name, column_name in self._rows(conn, "partition_keys"):
                    partitioned[schema, name].append(column_name)
        tables = [
            TableFacts(
                *name,
                found,
                tuple(map(frozenset, keys[name].values())),
                partition_key=tuple(partitioned[name]),
            )
            for name, found in columns.items()
        ]
        return [self.sampled(facts) if facts.name in _TAG_TABLES else facts for facts in tables]

    def columns_like(self, schema: str, name: str) -> list[CatalogColumn]:
        """Return the columns of the tables that match two patterns with ``*``, in any case."""
        with self._reading() as conn:
            return self._columns(
                conn, "matching", schema=like_pattern(schema), table=like_pattern(name)
            )

    def _columns(self, conn: Connection, wanted: str, **params: object) -> list[CatalogColumn]:
        query = statement(self._sql["columns"].format(wanted=self._sql[wanted]))
        return list(map(CatalogColumn._make, conn.execute(query, params)))

    def sampled(self, facts: TableFacts, newest_by: str | None = None) -> TableFacts:
        """Add a few rows, the newest if an index finds them; none if they cannot be read."""
        with self._reading() as conn:
            try:
                rows = self._newest(conn, facts, newest_by or _rising_id(facts), _ROWS)
            except DBAPIError:  # no privilege, or a lock: the output says that no row was read
                return facts
            distinct = {}
            with suppress(DBAPIError):
                for name in status_columns(facts):
                    distinct[name] = self._distinct(conn, facts, name)
        return replace(facts, rows=rows, distinct=distinct)

    def newest_rows(self, facts: TableFacts, layout: Layout) -> Sequence[SampledRow]:
        """Return enough of a sampled table's newest rows to find those of a topic's last records.

        Without a rising id that may take a scan, which the server cancels if it takes long. The
        sampled rows are returned then.
        """
        with self._reading() as conn, suppress(DBAPIError):
            return self._newest(conn, facts, _newest_by(facts, layout), _NEWEST_ROWS)
        return facts.rows

    def rows_of_other_kinds(
        self, facts: TableFacts, layout: Layout, known: Mapping[str, Collection[str]]
    ) -> Sequence[SampledRow] | None:
        """Return a few newest rows that have another value than the known ones in some column.

        That takes a scan; None if the server has cancelled it.
        """
        is_other = (
            self._printed_sql(name, facts.columns[name], _VALUE_LIMIT).not_in(sorted(values))
            for name, values in known.items()
        )
        condition = or_(*is_other)
        with self._reading() as conn, suppress(DBAPIError):
            return self._newest(conn, facts, _newest_by(facts, layout), _ROWS, condition)
        return None

    def has_fewer_rows(self, facts: TableFacts, count: int) -> bool:
        """Return whether the table is known to have fewer rows than that."""
        source = table(quoted_name(facts.name, quote=True), schema=facts.schema or None)
        last = select(true()).select_from(source).limit(1).offset(count - 1)
        with self._reading() as conn, suppress(DBAPIError):
            return conn.scalar(last) is None
        return False

    def _newest(
        self,
        conn: Connection,
        facts: TableFacts,
        newest_by: str | None,
        limit: int,
        *conditions: ColumnElement[bool],
    ) -> tuple[SampledRow, ...]:
        selected = [
            self._printed_sql(name, column_facts, _VALUE_LIMIT).label(f"value {number}")
            for number, (name, column_facts) in enumerate(facts.columns.items())
        ]
        source = table(quoted_name(facts.name, quote=True), schema=facts.schema or None)
        order: list[Any] = [column(newest_by).desc()] if newest_by else []
        query = select(*selected).select_from(source).where(*conditions)
        query = query.order_by(*order).limit(limit).execution_options(yield_per=_FETCHED_ROWS)
        kinds = [column_facts.kind for column_facts in facts.columns.values()]
        rows: list[SampledRow] = []
        room = _NEWEST_BYTES
        with conn.execute(query) as found:
            for values in found:
                sizes = [len(value or "") for value in values]
                if max(sizes) < _VALUE_LIMIT:
                    texts = map(sampled_value, kinds, values, strict=True)
                    rows.append(dict(zip(facts.columns, texts, strict=True)))
                if (room := room - sum(sizes)) < 0:
                    break
        return tuple(rows)

    def _distinct(self, conn: Connection, facts: TableFacts, name: str) -> tuple[str, ...]:
        source = table(quoted_name(facts.name, quote=True), schema=facts.schema or None)
        value = self._printed_sql(name, facts.columns[name], _STATUS_LIMIT)
        first = select(value.label("status")).select_from(source).limit(_STATUS_ROWS)
        values = conn.scalars(select(first.subquery()).distinct().limit(_ROWS))
        return tuple(filter(None, values))

    def local_clock(self, schema: str, table: str, name: str) -> Sequence[Any]:
        """For a column without a zone: the server's zone, its offset, and if it is the default."""
        with self._reading() as conn:
            return self._rows(conn, "local_clock", schema=schema, table=table, column=name)

    def _printed_sql(self, name: str, facts: ColumnFacts, limit: int) -> ColumnElement[Any]:
        quote = self._engine.dialect.identifier_preparer.quote_identifier
        is_packed = facts.kind == "uuid" and self.dialect == "mysql"
        form = self._sql.get("bytes" if is_packed else facts.kind, self._sql["text"])
        # Both `quote` and `literal_column` double a % for the driver.
        return literal_column(form.format(column=quote(name).replace("%%", "%"), limit=limit))

    def obstacles(self, facts: TableFacts) -> list[Obstacle]:
        """Return the settings and privileges that `bridge init` or the relay would miss."""
        return [*self._missing(facts), *self._risks_of_log()]

    def _risks_of_log(self) -> Iterator[Obstacle]:
        """Yield what `bridge init` refuses for any table that is read from this server's log."""
        for ordering in {"wal", "binlog"}.intersection(self._backend.orderings):
            journals = {"any": {"url": self.url, "layout": "bridge", "ordering": ordering}}
            kafka = {"bootstrap_servers": "unused:9092"}
            config = validated({"app": "any", "kafka": kafka, "journals": journals})
            for risk in set_up_risks(config, "any"):
                yield Obstacle("log", False, f"{risk.what} → {risk.remedy}")

    def _missing(self, facts: TableFacts) -> list[Obstacle]:
        with self._reading() as conn:
            if self.dialect != "postgresql":
                return [*self._mysql_obstacles(conn, facts)] if "session" in self._sql else []
            driver: Any = conn.connection.driver_connection
            names = {"schema": facts.schema, "table": facts.name}
            found = self._rows(conn, "obstacles", announced_pid=driver.info.backend_pid, **names)
            return list(starmap(Obstacle, found))

    def _mysql_obstacles(self, conn: Connection, facts: TableFacts) -> Iterator[Obstacle]:
        account, database, engine = self._rows(conn, "session", table=facts.name)[0]
        if engine != "InnoDB":
            yield Obstacle("all", False, f"move the table from {engine} to InnoDB")
        settings = {name: value for name, value in conn.exec_driver_sql("SHOW GLOBAL VARIABLES")}  # noqa: C416
        if any(settings.get(name, "OFF") != "OFF" for name in ("read_only", "innodb_read_only")):
            yield Obstacle("all", False, "connect to the primary: this server is read-only")
        for name, needed in BINLOG_SETTINGS.items():
            if settings.get(name, needed) != needed:  # some exist in only one of the products
                yield Obstacle("log", False, f"set {name} = {needed}{_STEPS.get(name, '')}")
        if "gtid_executed" in settings and gtid_tag(self._rows(conn, "executed_gtids")[0][0]):
            yield Obstacle("log", False, "use a server without tagged GTIDs", is_permanent=True)
        held: set[str] = set()
        held_globally: set[str] = set()
        for (line,) in conn.exec_driver_sql("SHOW GRANTS"):
            if (grant := _GRANT.match(line)) and _covers(grant[2] or "%", database):
                (held if grant[2] else held_globally).update(re.split(", ?", grant[1]))
        is_mariadb = "MariaDB" in settings["version"]
        xa = [] if is_mariadb else ["XA_RECOVER_ADMIN"]
        monitor = "BINLOG MONITOR" if is_mariadb else "REPLICATION CLIENT"
        guard = (settings["log_bin"], settings.get("log_bin_trust_function_creators"))
        if guard == ("ON", "OFF") and not held_globally & {"SUPER", "ALL PRIVILEGES"}:
            yield Obstacle("trigger", False, _TRUST)
        here = _backticked(database)
        tables = ["SELECT", "INSERT", "UPDATE", "DELETE", "CREATE", "CREATE TEMPORARY TABLES"]
        needs: list[tuple[Any, str, list[str]]] = [
            ("all", here, tables),
            ("trigger", here, ["TRIGGER", "LOCK TABLES"]),
            ("trigger", "*", ["PROCESS"]),
            ("log", "*", ["REPLICATION SLAVE", monitor, *xa]),
        ]
        user = "@".join(map(_backticked, account.rsplit("@", 1)))
        for blocks, scope, privileges in needs:
            has = held_globally if scope == "*" else held | held_globally
            lacking = ", ".join(name for name in privileges if name not in has)
            if lacking and "ALL PRIVILEGES" not in has:
                yield Obstacle(blocks, True, f"GRANT {lacking} ON {scope}.* TO {user};")

    def _rows(self, conn: Connection, name: str, **params: object) -> Sequence[Any]:
        return conn.execute(statement(self._sql[name]), params).all()

    def query(self, conn: Connection, name: str, **params: object) -> Sequence[Any]:
        """Run a named statement in a read-only transaction, on a connection of `connected`."""
        with self._errors(), conn.begin():
            self._begin(conn)
            return self._rows(conn, name, **params)

    @contextmanager
    def connected(self) -> Iterator[Connection]:
        """Open a session that outlasts its transactions."""
        with self._errors(), self._engine.connect() as conn:
            yield conn

    @contextmanager
    def _reading(self) -> Iterator[Connection]:
        with self.connected() as conn:
            self._begin(conn)
            yield conn

    def _begin(self, conn: Connection) -> None:
        product = "mariadb" if getattr(conn.dialect, "is_mariadb", False) else "mysql"
        steps = [self._sql.get(f"limit_{product}"), *self._sql["begin"].split(";")]
        if self.dialect == "postgresql":
            conn.exec_driver_sql(local_settings({**TEXT_FORMS, **POSTGRES_DEFAULTS}))
        for step in filter(None, steps):
            conn.exec_driver_sql(step.format(seconds=_TIMEOUT_S))

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except DBAPIError as error:
            what = f"{self._backend.title}: {' '.join(str(error.orig).split())}"
            raise connection_error(error.orig, what, reached=False) or outage(what) from None


def _newest_by(facts: TableFacts, layout: Layout) -> str | None:
    """A time in JSON cannot be sorted by."""
    time = layout.timestamp if layout.timestamp in facts.columns else None
    return _rising_id(facts) or layout.id or time


def _rising_id(facts: TableFacts) -> str | None:
    ids = (
        name
        for name, column_facts in facts.columns.items()
        if column_facts.rises and {name} in facts.unique
    )
    return next(ids, None)


def sampled_value(kind: str, value: str | bytes | None) -> str | bytes | None:
    """Return the text or the bytes of a column for a `SampledRow`."""
    if kind == "uuid" and isinstance(value, bytes):
        return str(UUID(bytes=value)) if len(value) == 16 else value.decode(errors="replace")
    if isinstance(value, bytes):
        return abridged_bytes(value)
    return value and abridged(value)


def _covers(granted: str, database: str) -> bool:
    """Match a database against the name in a grant, which is a LIKE pattern."""
    glob = re.sub(r"\\?.", lambda c: {"%": "*", "_": "?"}.get(c[0], f"[{c[0][-1]}]"), granted)
    return fnmatchcase(database, glob)


def _backticked(name: str) -> str:
    return f"`{name.replace('`', '``')}`"
