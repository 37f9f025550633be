"""SQL table expressions that give a journal or outbox bridge's column names; each needs an alias.

Besides the columns of `bridge.journals.shared.rows.column_sql`, they have:

- `stored_id`, `stored_nr`: the key as stored, which an index can find. `persistence_id` holds a
  stand-in where the key is unusable, and `sequence_nr` 0 in place of NULL.
- `binary_payload`: see `Layout`.
- `location`: the row's `ctid`.
"""

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import cache

from psycopg import sql

from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX
from bridge.journals.postgres.db.encoding import VALID_TEXT
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import BEFORE_TABLE, PURGED_TABLE, JournalTable
from bridge.journals.shared.rows.column_sql import ColumnSql
from bridge.layouts import Layout
from bridge.layouts.references import SCHEMA, TABLE

__all__ = [
    "application_rows",
    "event_columns",
    "event_id_text",
    "event_key",
    "invalid_text",
    "is_event",
    "is_new_event",
    "is_sent",
    "journal_source",
    "key_stem",
    "known_key",
    "known_keys",
    "logged_source",
    "marked_source",
    "read_source",
    "row_age",
    "sent_source",
    "stem_range",
    "stored_bytes",
    "stored_source",
    "trigger_key",
    "usable_id",
    "with_parameters",
]

_NO_BYTES = "NULL::bytea"
_LOCATION = {"location": "ctid"}


def journal_source(table: JournalTable, *more: str) -> sql.Composable:
    """Return the events in the application's table.

    An event without a sequence number is included once its copy is purged, with that copy's number.
    If the WAL is read, only the backfill has numbers.

    Args:
        more: further columns of a third-party table with sequence numbers.
    """
    name = _quoted(table.schema, table.table)
    if table.layout.is_own:
        return sql.SQL(_fill("own_source", journal=name, usable_id=usable_id("raw.persistence_id")))
    if table.layout.sequence_nr is None:
        if table.reader is not None:
            app, journal = map(_literal, table.reader)
            # The list decides, and it can have rows that are marked as sent.
            source = _stored_rows(table, _LOCATION, lambda _: "")
            before = _quoted(table.home, BEFORE_TABLE)
            return sql.SQL(
                _fill("backfill_source", source=source, before=before, app=app, journal=journal)
            )
        source = stored_source(table).as_string(None)
        key = known_key(table, "unnumbered.event_key")
        return sql.SQL(
            _fill("numbered_source", source=source, purged=_purged(table), known_key=key)
        )
    further = {column: column for column in more}
    if table.install == "columns":
        further |= {table.txid_column: table.txid_column}
    if table.install != "outbox" and table.reader is None:
        further |= {table.ordering_column: table.id_column}
    return sql.SQL(_source(table, table.layout, name, _LOCATION | further))


def stored_source(table: JournalTable, *more: str, sent_up_to: int | None = None) -> sql.Composable:
    """Return the events in a third-party table as the trigger copies them, with `event_key`.

    Rows that a poller has marked as sent are left out, unless their id or time is above
    `sent_up_to`.
    """

    def unsent(group_table: JournalTable) -> str:
        if sent_up_to is None:
            return (
                f" AND NOT {is_sent(group_table.layout, 'raw')}" if group_table.layout.sent else ""
            )
        moment = event_columns(group_table, "raw")["moment"]
        return f" AND (NOT {is_sent(group_table.layout, 'raw')} OR {moment} > {sent_up_to:d})"

    return sql.SQL(_stored_rows(table, _LOCATION | {column: column for column in more}, unsent))


def sent_source(table: JournalTable, *more: str) -> sql.Composable:
    """Return the rows that `stored_source` leaves out as sent, in the same form."""

    def is_marked(group: JournalTable) -> str:
        return f" AND {is_sent(group.layout, 'raw')}"

    further = _LOCATION | {column: column for column in more}
    return sql.SQL(_stored_rows(table, further, is_marked))


def _stored_rows(
    table: JournalTable, further: Mapping[str, str], condition: Callable[[JournalTable], str]
) -> str:
    sources = [
        _source(
            group_table, group_table.layout, _relation(group_table), further, condition(group_table)
        )
        for group_table in table.by_group
    ]
    return _union(sources) if sources[1:] else sources[0]


def application_rows(table: JournalTable) -> sql.Composable:
    """Return the application's table with its own column names, for one of `by_group`."""
    return sql.SQL(_relation(table))


def read_source(table: JournalTable) -> sql.Composable:
    """Return the rows that the relay reads, with the columns that carry the order."""
    if table.install != "outbox":
        return journal_source(table)
    layout = table.layout
    source = _fill(
        "outbox_source",
        outbox=_quoted(table.read_schema, table.read_table),
        usable_id=usable_id("raw.persistence_id"),
        binary_payload="binary_payload" if layout.binary_payload else _NO_BYTES,
        wanted=_fill("first_copy", purged=_purged(table)) if layout.identity else "true",
    )
    return sql.SQL(source)


def known_keys(table: JournalTable) -> sql.Composable:
    """Return the `event_key` of all copies, purged or not."""
    outbox = _quoted(table.read_schema, table.read_table)
    return sql.SQL(_fill("known_keys", outbox=outbox, purged=_purged(table)))


def logged_source(table: JournalTable, raw: str) -> sql.Composable:
    """Return the events among rows of the write-ahead log, for a statement with parameters.

    Args:
        raw: a table expression with parameters that has the journal's columns, and `ctid`.
    """
    here = "\0"  # occurs in no SQL, so that `raw` escapes the doubling of % below
    if table.layout.is_own:
        source = _fill("own_source", journal=here, usable_id=usable_id("raw.persistence_id"))
    else:
        source = _with_paths_once(table, _source(table, table.layout, here, _LOCATION), here)
    source = _fill("evaluated_once", columns="*", rows=source)
    return sql.SQL(source.replace("%", "%%").replace(here, raw))


def _with_paths_once(table: JournalTable, source: str, rows: str) -> str:
    """Make each path a column of `rows`: otherwise each of its mentions parses the JSON again."""
    columns = ["*"]
    for number, path in enumerate(table.layout.paths):
        followed, name = _dialect(table.home).value("raw", path), f"bridge_path_{number}"
        columns.append(f"{followed} AS {name}")
        source = source.replace(followed, f"raw.{name}")
    return source.replace(rows, _fill("evaluated_once", columns=", ".join(columns), rows=rows))


def marked_source(table: JournalTable) -> sql.Composable:
    """Return the journal including its non-event rows, which the column `mark` identifies."""
    if table.layout.skip is None:
        raise ValueError(f"{table.display_name} has no such rows")
    name, mark = _quoted(table.schema, table.table), {"mark": table.layout.skip[0]}
    return sql.SQL(_source(table, replace(table.layout, skip=None), name, mark))


def event_columns(table: JournalTable, raw: str) -> dict[str, str]:
    """Return SQL for each of bridge's columns but `binary_payload`; `raw` is the row's alias."""
    layout, dialect = table.layout, _dialect(table.home)
    found = dialect.columns(layout, raw, lambda name: _quoted(table.schema, name))
    columns = {name: "NULL::text" if text == "NULL" else text for name, text in found.items()}
    stored_id = columns["persistence_id"]
    stored_nr = columns["sequence_nr"] if layout.sequence_nr else "NULL::bigint"
    payload = columns["payload"] if layout.binary else stored_bytes(columns["payload"])
    event_id = event_id_text(table, raw)
    rising = f"{raw}.{_quoted(layout.id)}" if layout.id else None
    time = columns["time_as_utc"] if layout.timestamp else None
    # Derived from the content, so that a row and its copy get the same stand-in.
    content = ", ".join(filter(None, (stored_id, stored_nr, event_id, rising, time)))
    key = [stored_id, stored_nr] if layout.sequence_nr else [stored_id]
    usable = _fill(
        "usable_key",
        missing=" OR ".join(f"{part} IS NULL" for part in key),
        stand_in=_stand_in(_fill("row_digest", values=content, payload=payload)),
        usable_id=usable_id(stored_id),
    )
    if event_id and table.reader:  # a row without a key would be left out of the backfill
        event_id = f"coalesce({event_id}, '')"
        columns["event_id"] = event_id
        if table.is_pattern:
            event_id = ", ".join(
                (event_id, *(dialect.value(raw, name) for name in (SCHEMA, TABLE)))
            )
            event_id = f"json_build_array({event_id})::text"
    identity = event_key(event_id, stored_id, payload) if event_id else _NO_BYTES
    if event_id and table.install == "outbox":
        identity = trigger_key(layout, identity, columns)
    return columns | {
        "persistence_id": usable,
        "stored_id": stored_id,
        "sequence_nr": f"coalesce({stored_nr}, 0)",
        "stored_nr": stored_nr,
        "moment": rising if rising and table.rising_id else f"coalesce({time or 0}, 0)",
        "event_key": identity,
    }


def event_id_text(table: JournalTable, raw: str) -> str | None:
    """Return SQL for the event id of the row aliased `raw`; None if the layout names none."""
    name = table.layout.identity
    return f"{_dialect(table.home).value(raw, name)}::text" if name else None


def row_age(table: JournalTable) -> sql.Composable:
    """Return the number that rises with each row of `stored_source`; 0 if there is none."""
    if table.is_pattern and table.layout.id:  # each table has its own ids
        return sql.SQL("coalesce(time_as_utc, 0)::bigint")
    return sql.SQL("moment::bigint")


def is_event(layout: Layout, raw: str) -> str:
    """Return the condition that the row aliased `raw` is an event."""
    return _dialect("").wanted(layout, raw)


def is_new_event(layout: Layout, raw: str) -> str:
    """Return the condition that an inserted row is an event, and that no poller has sent it."""
    if layout.sent is None:
        return is_event(layout, raw)
    return f"{is_event(layout, raw)} AND NOT {is_sent(layout, raw)}"


def is_sent(layout: Layout, raw: str) -> str:
    """Return the condition, never NULL, that the row aliased `raw` is marked as sent."""
    if layout.sent is None:
        return "false"
    column = f"{raw}.{_quoted(layout.sent.column)}"
    return _fill("is_sent", column=column, pattern=_literal(layout.sent.pattern))


def event_key(event_id: str, persistence_id: str, payload: str) -> str:
    """Return SQL for the digest of `Layout.identity`, from SQL for two strings and bytes."""
    digest = _fill("row_digest", values=f"{event_id}, {persistence_id}", payload=payload)
    return _fill("event_key", event_id=event_id, digest=digest)


def trigger_key(layout: Layout, digest: str, columns: Mapping[str, str]) -> str:
    """Return SQL for the stem of an `event_key`, followed by a digest of the row's other values.

    So one event's rows for two topics have two keys.
    """
    details = [*(["tags"] if layout.tag_column else []), "event_type", "metadata"]
    listed = ", ".join(columns[name] for name in details)
    return _fill("trigger_key", stem=key_stem(digest), details=listed)


def key_stem(key: str) -> str:
    """Return SQL for the part of a trigger's key that stands for event id, entity and payload."""
    return _fill("key_stem", key=key)


def stem_range(key: str) -> str:
    """Return the operands of a BETWEEN that holds for the keys with the stem of this one."""
    return _fill("stem_range", stem=key_stem(key))


def known_key(table: JournalTable, key: str) -> str:
    """Return SQL for the key under which the trigger has copied the row that has `key` now."""
    outbox, bounds = _quoted(table.read_schema, table.read_table), stem_range("row_key")
    return _fill("known_key", key=key, outbox=outbox, purged=_purged(table), stem_range=bounds)


def usable_id(stored_id: str) -> str:
    """Return SQL for an id, or for its stand-in if it is too long or invalid."""
    return _fill(
        "usable_id",
        id=stored_id,
        max_bytes=str(MAX_ID_BYTES),
        invalid=invalid_text(stored_id),
        stand_in=_stand_in(stored_bytes(stored_id)),
    )


def stored_bytes(text: str) -> str:
    """Return SQL for the bytes of a string in the database's encoding."""
    return _fill("stored_bytes", text=text)


def invalid_text(text: str) -> str:
    """Return a condition that is true if a string cannot be sent as UTF-8, else false or NULL."""
    return _fill("invalid_text", text=text, patterns=_patterns())


def with_parameters(part: sql.Composable) -> sql.Composable:
    """Double each % in a fragment, for use in a statement with parameters."""
    return sql.SQL(part.as_string(None).replace("%", "%%"))


def _source(
    table: JournalTable, layout: Layout, raw: str, more: Mapping[str, str], also: str = ""
) -> str:
    """Return a table expression; `more` maps further output names to the table's columns."""
    binary = layout.binary_payload
    columns = event_columns(table, "raw")
    columns["binary_payload"] = _quoted(binary) if binary else _NO_BYTES
    columns |= {name: f"raw.{_quoted(column)}" for name, column in more.items()}
    selected = ", ".join(f"{text} AS {_quoted(name)}" for name, text in columns.items())
    source = _fill("source", columns=selected, raw=raw, wanted=is_event(layout, "raw") + also)
    return _fill("optional", source=source, column=_quoted(binary)) if binary else source


def _relation(table: JournalTable) -> str:
    """Return the application's table, or all those of one group as one."""
    if table.message_prefix:
        return _fill("no_messages")
    if not table.is_pattern:
        return _quoted(table.schema, table.table)
    types = dict(pair for group in table.groups for pair in group.types)
    columns = ", ".join(
        _fill("member_text", column=_quoted(name)) if kind == "text" else _quoted(name)
        for name, kind in types.items()
    )
    return _union(
        _fill(
            "member_rows",
            columns=columns,
            schema=_literal(schema),
            table_text=_literal(name),
            table=_quoted(schema, name),
        )
        for schema, name in table.members
    )


def _union(selects: Iterable[str]) -> str:
    return f"({' UNION ALL '.join(selects)})"


def _stand_in(unique: str) -> str:
    return _fill("stand_in", prefix=_literal(STAND_IN_PREFIX), bytes=unique)


@cache
def _patterns() -> str:
    return _literal(json.dumps(VALID_TEXT))


def _purged(table: JournalTable) -> str:
    return _quoted(table.home, PURGED_TABLE)


def _fill(name: str, **values: str) -> str:
    return load("source")[name].format(**values)


def _quoted(*names: str) -> str:
    return sql.Identifier(*names).as_string(None)


def _literal(value: str | bool | list[str]) -> str:
    return sql.Literal(value).as_string(None)


class _PostgresDialect(ColumnSql):
    """Never parses the metadata column: a cast to jsonb can fail."""

    def _member(self, document: str, members: tuple[str, ...], *, exact: bool) -> str:  # noqa: ARG002
        return self._fill("member", document=document, members=_literal(list(members)))

    def _metadata(self, layout: Layout, column: Callable[[str], str]) -> str:
        pairs = (
            f"{_literal(header)}, {column(name)}::text" for header, name in layout.carried.items()
        )
        headers = _fill("headers", pairs=", ".join(pairs))
        if layout.metadata is None:
            return f"{headers}::text" if layout.carried else "NULL"
        if not layout.carried:
            return _fill("text", column=column(layout.metadata))
        return _fill("headers_and_metadata", column=column(layout.metadata), headers=headers)


@cache
def _dialect(home: str) -> ColumnSql:
    """Return the dialect whose functions are in this schema."""
    schema = _quoted(home).replace("{", "{{").replace("}", "}}")
    fragments = {name: text.replace("{home}", schema) for name, text in load("source").items()}
    return _PostgresDialect(fragments, _quoted, _literal)
