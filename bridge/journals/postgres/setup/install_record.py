"""Record what `bridge init` installed, and compare it with the database and the configuration."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum
from typing import Any

from psycopg import sql

from bridge.journals.ports.findings import Finding, error, outdated, warning
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.table import FUNCTIONS, JournalTable
from bridge.journals.postgres.setup.install_step import Names
from bridge.journals.postgres.setup.trigger_check import has_statement_trigger, may_miss_rows
from bridge.journals.shared.poller_note import mark_of
from bridge.layouts import FixedTags, TagColumn, TagTable
from bridge.layouts.zones import offset_lists

__all__ = ["FORMAT", "Damage", "drift", "record_statement"]

FORMAT = 4
"""Version of the triggers and tables that `bridge init` creates."""

_REPLACE = "run `bridge init`, which replaces the trigger while writers keep writing"
_NEEDED = {"outbox": "outbox", "sequence": "sequence", "added": "column with the order"}
"""The recorded objects without which the trigger lets rows pass, and their names in messages."""
_RECOVER = "run `bridge init`, and then `bridge cursors reanchor` if the relay asks for it"


class Damage(IntEnum):
    """The possible effect of a difference on rows written meanwhile; each includes the lower."""

    NONE = 0
    STALE = 1
    """The trigger saw them, but may have copied them wrongly."""
    MISSED = 2
    """The trigger may not have seen them."""
    SWAPPED = 3
    """They are in another table."""


@dataclass(frozen=True)
class Drift:
    """One difference between the recorded installation and the actual or configured one."""

    damage: Damage
    finding: Finding


def record_statement(table: JournalTable) -> str:
    """Return the statement that records the installation as it is at that moment."""
    mapping = sql.Literal(json.dumps(_mapping(table)))
    return _statement(table, "write", mapping=mapping, format=sql.Literal(FORMAT))


def drift(conn: Connection, table: JournalTable) -> list[Drift]:
    """Return the differences; none if nothing is installed. Needs `bridge_state`."""
    if table.reader is not None:
        return []
    [(state, now)] = conn.execute(_statement(table, "read").encode()).fetchall()
    if not state or "install" not in state:
        return []
    if "format" not in state:
        return [_outdated(table), *_interrupted(table, state)]
    record = json.loads(state["format"])
    if record["version"] > FORMAT:
        what = f"{table.display_name} was installed in format {record['version']} by a newer bridge"
        return [Drift(Damage.STALE, error(what, "upgrade this bridge"))]
    is_outdated = table.install is not None and record.get("format") != FORMAT
    return [
        *([_outdated(table)] if is_outdated else []),
        *_replaced(table, record["objects"], now),
        *_stale(table, record, now),
        *(_level(conn, table) if table.install == "outbox" else ()),
        *_interrupted(table, state),
    ]


def _interrupted(table: JournalTable, state: dict[str, str]) -> Iterator[Drift]:
    if "waiting" in state:
        what = f"`bridge init` has not finished with the existing rows of {table.display_name}"
        yield Drift(Damage.NONE, error(what, "wait for it, or run it again"))
    if "repair" in state:
        what = f"`bridge init` has not finished repairing the installation of {table.display_name}"
        yield Drift(Damage[state["repair"]], error(what, "wait for it, or run it again"))


def _replaced(table: JournalTable, then: dict[str, Any], now: dict[str, Any]) -> Iterator[Drift]:
    if then["functions"] != now["functions"]:
        what = f"the trigger function of {table.display_name} has changed since `bridge init`"
        yield Drift(Damage.MISSED, error(what, _RECOVER))
    if then["origin"] != now["origin"]:
        what = f"{table.display_name} was restored or upgraded: a swapped table would go unnoticed"
        yield Drift(Damage.NONE, warning(what, "run `bridge init`"))
    elif then["table"] != now["table"]:
        what = f"{table.display_name} was swapped or recreated after `bridge init`"
        yield Drift(Damage.SWAPPED, error(what, _RECOVER))
    elif lost := [key for key in _NEEDED if then.get(key, now[key]) != now[key]]:
        what = f"the {_NEEDED[lost[0]]} of {table.display_name} was dropped since `bridge init`"
        yield Drift(Damage.MISSED, error(what, _RECOVER))
    elif _has_touched_trigger(then["triggers"] or {}, now):
        what = f"a trigger on {table.display_name} was disabled or recreated since `bridge init`"
        yield Drift(Damage.MISSED, error(what, _RECOVER))


def _has_touched_trigger(recorded: dict[str, str], now: dict[str, Any]) -> bool:
    untouched = set(now["untouched"] or ())
    return any(
        recorded.get(oid) != version and oid not in untouched
        for oid, version in (now["triggers"] or {}).items()
    )


def _stale(table: JournalTable, record: dict[str, Any], now: dict[str, Any]) -> Iterator[Drift]:
    if keys := _differing(json.loads(record["mapping"]), _mapping(table)):
        other = "columns in `records`" if keys == "records" else f"`columns`: {keys}"
        what = f"the trigger on {table.display_name} was created for other {other}"
        yield Drift(Damage.STALE, error(what, _REPLACE))
    elif columns := _differing(record["objects"]["types"] or {}, now["types"] or {}):
        what = f"column {columns} of {table.display_name} was added, dropped or retyped"
        yield Drift(Damage.STALE, error(what, _REPLACE))


def _level(conn: Connection, table: JournalTable) -> Iterator[Drift]:
    if has_statement_trigger(conn, table):
        damage = Damage.MISSED if may_miss_rows(conn, table) else Damage.NONE
        yield Drift(damage, outdated(table.display_name))


def _differing(first: dict[str, object], other: dict[str, object]) -> str:
    return ", ".join(key for key in {**first, **other} if first.get(key) != other.get(key))


def _outdated(table: JournalTable) -> Drift:
    return Drift(Damage.NONE, outdated(table.display_name))


def _mapping(table: JournalTable) -> dict[str, Any]:
    """Return the settings that the triggers contain, as they read back from JSON."""
    layout = table.layout
    if table.install is None:
        return {}
    mapping: dict[str, Any] = {
        "persistence_id": list(layout.persistence_id),
        "sequence_nr": layout.sequence_nr,
    }
    if table.install == "columns":
        return mapping
    match layout.tags:
        case FixedTags(fixed):
            tags: object = {"fixed": list(fixed)}
        case TagTable(name, column, keys):
            tags = {"table": name, "column": column, "keys": dict(keys)}
        case TagColumn(column, kind, path, prefixes):
            tags = {"column": ".".join((*prefixes, column)), "format": kind, "path": path}
    return mapping | {
        "payload": [layout.payload, layout.binary, layout.binary_payload],
        "tags": tags,
        "timestamp": [layout.timestamp, layout.time_format],
        "timezone": layout.timezone and offset_lists(layout.timezone),
        "event_type": layout.event_type,
        "headers": list(layout.headers),
        "metadata": layout.metadata,
        "deleted": list(layout.skip or ()),
        "id": layout.id,
        "event_id": layout.identity,
        "optional_key": layout.optional_key or None,  # equals a record without the key
        "key_format": "bytes" if layout.binary_key else None,
        "records": list(layout.placed) or None,
        "sent": mark_of(layout.sent) or None,
    }


def _statement(table: JournalTable, name: str, **more: sql.Composable) -> str:
    layout, functions = table.layout, FUNCTIONS[table.install]
    copied = [*layout.stored_names, layout.binary_payload] if table.install == "outbox" else []
    values = {
        "trigger_names": sql.Literal(list(functions)),
        "function_names": sql.Literal(list(functions.values())),
        "column_names": sql.Literal([column for column in copied if column]),
        "schema_text": sql.Literal(table.home),
    }
    names = Names(table)
    outbox, sequence = (
        names.own(name).as_string(None) for name in (table.read_table, table.sequence)
    )
    added = [table.txid_column, table.ordering_column] if table.install == "columns" else []
    values |= {
        "outbox_name": sql.Literal(outbox if table.install == "outbox" else None),
        "trigger_sequence_name": sql.Literal(sequence if table.install else None),
        "added_names": sql.Literal(added),
    }
    objects = sql.SQL(names.fill("record", "objects", **values))
    return names.fill("record", name, objects=objects, **values, **more)
