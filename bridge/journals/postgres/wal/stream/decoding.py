"""Pick the columns that a layout reads out of logged rows, by each relation's own description.

A row has the columns and types that its relation had when it was written. A migration may have
changed them since.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from psycopg import sql

from bridge.core.model.limits import EventLimits, stand_in_id
from bridge.core.model.losses import LossCause
from bridge.journals.postgres.db.table_set import is_member_name, is_table_name
from bridge.journals.postgres.wal.publication.member_watch import warn_of_renamed
from bridge.journals.postgres.wal.slot import WalDatabase, read_columns
from bridge.journals.postgres.wal.stream.oversized_values import (
    TableLookup,
    placeholder,
    withheld_size,
)
from bridge.journals.postgres.wal.stream.pgoutput import (
    COPIED_BYTES,
    MESSAGES,
    Insert,
    RelationMessage,
    columns_of,
    head_of,
    is_transactional,
    message_of,
    values_of,
)
from bridge.journals.postgres.wal.stream.rows import RowPlan, Types, WalRow, WalRows
from bridge.journals.postgres.wal.stream.schema_names import SchemaNames
from bridge.layouts import reference
from bridge.layouts.references import MESSAGE, SCHEMA, TABLE
from bridge.logs import get_logger
from bridge.logs.losses import report_loss

__all__ = ["Decoder", "WholeRow", "table_name"]

_KEY_BYTES = 1_024
"""Longer values, except ids, are skipped if only keys and times are needed."""

_log = get_logger("bridge.journals")

_HEX_PREFIX = 2
_BOOLEANS = {b"t": "true", b"f": "false"}
_NOTHING: Mapping[str, int] = {}


class WholeRow(NamedTuple):
    """All columns of a row as the server prints them, or the content of a message.

    Attributes:
        omitted: the indexes of the columns that are not read, and whose values were dropped.
    """

    relation: RelationMessage | None
    values: Sequence[bytes | None]
    committed_ms: int
    omitted: Collection[int] = ()


_FOREIGN = RowPlan((), 0)
"""Of a table that is not part of the journal."""

_MESSAGE_TYPES: Types = ("text",)


class _Attribute(NamedTuple):
    """A column of the table as it is now; `read_as` is None unless the layout reads it."""

    name: bytes
    read_as: str | None
    is_logged: bool


class Decoder:
    """Remembers the description of each relation in one stream.

    Args:
        keeps_rows: keep each whole row that is at most about twice as large as an event may be.
        schemas: needed to decode the stream of a pattern.
        note_skipped: gets the oid of a table with the layout's columns that no pattern matches.

    Attributes:
        small_bytes: no value in a message up to this size exceeds a limit.
        known_plans: by `head_of`, what `plan_of` would return for any next row of a relation.
    """

    def __init__(
        self,
        database: WalDatabase,
        limits: EventLimits,
        *,
        keeps_rows: bool = False,
        schemas: SchemaNames | None = None,
        note_skipped: Callable[[int], None] | None = None,
    ) -> None:
        self._kept_bytes = 2 * (limits.payload_bytes + limits.metadata_bytes) + _KEY_BYTES
        self._keeps_rows = keeps_rows
        self._schemas = schemas if database.table.is_pattern else None
        self._depend_on_schema: set[int] = set()  # oids of tables whose own name matches
        self._note_skipped = note_skipped
        self._conn = conn = database.conn
        self._table = table = database.table
        self._database = database
        self._max_bytes = max(limits.payload_bytes, limits.metadata_bytes)
        self._columns = read_columns(table)
        layout = table.layout
        self._ids = layout.persistence_id
        self._prefix = (table.message_prefix or "").encode()
        self._is_utf8 = conn.info.parameter_status("server_encoding") == "UTF8"
        self._foreign: set[int] = set()
        self._optional = {layout.binary_payload}
        self._relations: dict[int, RelationMessage] = {}
        self._plans: dict[int, RowPlan] = {}
        self.small_bytes = min(self._max_bytes, COPIED_BYTES)
        self.known_plans: dict[bytes, RowPlan] = {}

    def describe(self, relation: RelationMessage) -> None:
        """Record the columns that a relation's following rows have."""
        self._keep(relation)
        self.known_plans.pop(head_of(relation.oid), None)
        self._depend_on_schema.discard(relation.oid)
        if self._schemas is not None and self._may_be_member(relation):
            self._depend_on_schema.add(relation.oid)
            self._schemas.note_described(relation.oid)

    def _keep(self, relation: RelationMessage) -> None:
        if self._relations.get(relation.oid) != relation:
            self._relations[relation.oid] = relation
            self._plans.pop(relation.oid, None)

    def plan_of(self, row: Insert, commit_lsn: int) -> RowPlan | None:
        """Return how to read a row of a table; None if that is not part of the journal."""
        relation = self._relations[row.relation]
        depends_on_schema = row.relation in self._depend_on_schema
        if self._schemas is not None and depends_on_schema:
            schema = self._schemas.schema_of(relation, commit_lsn)
            if schema != relation.schema:
                self._keep(relation := replace(relation, schema=schema))
        plan = self._plans.get(row.relation) or self._checked_plan(relation)
        if plan is _FOREIGN:
            self._foreign.add(row.relation)
            return None
        if not depends_on_schema:
            self.known_plans[head_of(row.relation)] = plan
        return plan

    def decode(
        self, sort_key: tuple[int, int], row: Insert, *, keys_only: bool = False
    ) -> WalRow | None:
        """Return the columns that are read; None for a row that is not the journal's to publish.

        A huge value is not even copied.
        """
        max_bytes = _KEY_BYTES if keys_only else self._max_bytes
        if row.relation == MESSAGES:
            return self._message(sort_key, row, max_bytes)
        plan, relation = self.plan_of(row, sort_key[0]), self._relations[row.relation]
        if plan is None or not all(self._are_unsent([row.message], [plan])):
            return None
        values = values_of(row.message, plan.slots, plan.width)
        size = sum(map(len, filter(None, values)))
        if plan.names:
            values[-2:] = plan.names
        left_out, message = _NOTHING, row.message
        if size > max_bytes or type(message) is memoryview:
            left_out = self._copy_within(values, plan, max_bytes)
            size = sum(map(len, filter(None, values)))
        if self._keeps_rows and not (keys_only or left_out) and len(message) <= self._kept_bytes:
            whole = message if type(message) is bytes else bytes(message)
            return WalRow(
                sort_key, plan.types, values, left_out, len(whole), 0, relation, whole, plan.omitted
            )
        for slot in plan.binary:
            size -= len(values[slot] or b"") // 2
        found = WalRow(sort_key, plan.types, values, left_out, size, 0, relation)
        if left_out and self._keeps_rows and not keys_only:
            self._abridge(found, row, relation, plan)
        return found

    def unsent(self, rows: WalRows) -> WalRows:
        """Leave out the rows that were inserted with a poller's mark, as `decode` does."""
        if self._table.layout.sent is None:
            return rows
        is_unsent = self._are_unsent(rows.contents, rows.plans)
        return rows if all(is_unsent) else rows.where(is_unsent)

    def _are_unsent(self, messages: Sequence[Any], plans: Sequence[RowPlan]) -> list[bool]:
        if (mark := self._table.layout.sent) is None:
            return [True] * len(plans)
        [values] = columns_of(messages, [plan.mark_slots for plan in plans], 1)
        return [
            value is None
            or not mark.matches(_BOOLEANS[bytes(value)] if plan.has_boolean_mark else bytes(value))
            for value, plan in zip(values, plans, strict=True)
        ]

    def _abridge(
        self, found: WalRow, row: Insert, relation: RelationMessage, plan: RowPlan
    ) -> None:
        if isinstance(plan.types, str):
            return
        width = len(relation.columns)
        found.abridged = [
            None
            if view is None
            else placeholder(view)
            if len(view) > self._max_bytes
            else bytes(view)
            for view in values_of(row.message, range(width), width)
        ]
        found.omitted = plan.omitted
        found.size += sum(map(len, filter(None, found.abridged)))
        values = self._picked(plan, found.abridged)
        found.stored = TableLookup(self._database, relation, plan.types, values)

    def whole(self, row: WalRow) -> WholeRow | None:
        """Return a decoded row for its copy, with the named values; None if it was not kept."""
        if row.relation is None:
            return None if row.left_out else WholeRow(None, row.values, row.committed_ms)
        if row.message is not None:
            width = len(row.relation.columns)
            values = values_of(row.message, range(width), width)
        elif row.is_stored:
            values = list(row.abridged)
        else:
            return None
        named = [None if at in row.omitted else value for at, value in enumerate(values)]
        return WholeRow(row.relation, named, row.committed_ms, row.omitted)

    def pick(self, sort_key: tuple[int, int], row: WholeRow) -> WalRow:
        """Return the columns that are read, from a row that belonged to the journal."""
        relation, size = row.relation, sum(map(len, filter(None, row.values)))
        if relation is None:
            types = _MESSAGE_TYPES if self._prefix else "it was a message, and no row"
            return WalRow(sort_key, types, [*row.values], _NOTHING, size, row.committed_ms)
        self.describe(relation)
        plan = self._plans.get(relation.oid) or self._plan(relation)
        values, types = self._picked(plan, row.values), plan.types
        left_out: dict[str, int] = {}
        for at in row.omitted:
            if (slot := plan.slots[at]) is not None:
                types = f"its copy lacks {self._columns[slot]}, which no setting named at the time"
        if not isinstance(types, str):
            stored = TableLookup(self._database, relation, types, values)
            types = self._fetch_withheld(stored, plan, values, left_out) or types
        left_out |= self._copy_within(values, plan, self._max_bytes)
        return WalRow(sort_key, types, values, left_out, size, row.committed_ms, relation)

    def _picked(self, plan: RowPlan, whole: Sequence[bytes | None]) -> list[bytes | None]:
        values: list[bytes | None] = [None] * len(self._columns)
        for slot, value in zip(plan.slots, whole, strict=True):
            if slot is not None:
                values[slot] = value
        if plan.names:
            values[-2:] = plan.names
        return values

    def _fetch_withheld(
        self,
        stored: TableLookup,
        plan: RowPlan,
        values: list[bytes | None],
        left_out: dict[str, int],
    ) -> str | None:
        """Replace each placeholder by its value, or add it to `left_out`; return any problem."""
        for slot, name in enumerate(self._columns):
            if (size := withheld_size(values[slot])) is None:
                continue
            size = (size - _HEX_PREFIX) // 2 if slot in plan.binary else size
            if size > self._max_bytes:
                values[slot], left_out[name] = None, size
            elif (value := stored.value(slot)) is not None:
                values[slot] = value
            else:
                return f"its {name} was too large to copy, and the table no longer has that value"
        return None

    def _message(self, sort_key: tuple[int, int], row: Insert, max_bytes: int) -> WalRow | None:
        content = message_of(row, self._prefix)
        if content is None:
            return None
        if not is_transactional(row):
            report_loss(_log.warning, LossCause.MESSAGE, prefix=self._table.message_prefix)
            return None
        if len(content) > max_bytes:
            return WalRow(sort_key, _MESSAGE_TYPES, [None], {MESSAGE: len(content)}, 0)
        # The server takes only text. These escapes are invalid in JSON, so the event is parked.
        text = bytes(content).replace(b"\0", rb"\x00")
        if self._is_utf8:
            text = text.decode("utf-8", "backslashreplace").encode()
        return WalRow(sort_key, _MESSAGE_TYPES, [text], _NOTHING, len(text))

    def _copy_within(self, values: list[Any], plan: RowPlan, max_bytes: int) -> dict[str, int]:
        """Replace each value by a copy, or drop it; return the sizes of the dropped ones."""
        left_out: dict[str, int] = {}
        for slot, (name, view) in enumerate(zip(self._columns, values, strict=True)):
            if view is None:
                continue
            size = (len(view) - _HEX_PREFIX) // 2 if slot in plan.binary else len(view)
            if name in self._ids:
                fits = size <= self._max_bytes
                values[slot] = bytes(view) if fits else stand_in_id(view).encode()
            elif size <= max_bytes:
                values[slot] = bytes(view)
            else:
                values[slot], left_out[name] = None, size
        return left_out

    def _checked_plan(self, relation: RelationMessage) -> RowPlan:
        if not (self._is_member if self._table.is_pattern else self._is_journal)(relation):
            self._plans[relation.oid] = _FOREIGN
            return _FOREIGN
        return self._plan(relation)

    def _plan(self, relation: RelationMessage) -> RowPlan:
        logged = [name for name, _ in relation.columns]
        oids = ",".join(str(oid) for _, oid in relation.columns)
        casts = self._database.execute("cast_types", oids=sql.Literal(f"{{{oids}}}"))
        logged_types = [name for (name,) in casts]
        attributes = self._database.execute("attributes", oid=sql.Literal(relation.oid))
        now = [_Attribute(*row) for row in attributes]
        slots: list[int | None] = [None] * len(logged)
        types, problem = [], None
        computed = (SCHEMA, TABLE) if self._table.is_pattern else ()
        for slot, name in enumerate(self._columns):
            index = _find(name, logged, now)
            if index is not None:
                slots[index] = slot
            elif name not in computed and not self._may_lack(name, logged, now):
                had = ", ".join(column.decode(errors="replace") for column in logged)
                of = (
                    f"the columns of {table_name(relation)}"
                    if self._table.is_pattern
                    else "its columns"
                )
                problem = f"when rows were written {of} were {had}, without {name}"
            absent = "bytea" if name in self._optional else "text"
            types.append(absent if index is None else logged_types[index])
        binary = [slot for slot, name in enumerate(types) if name == "bytea"]
        names = (relation.schema, relation.name) if self._table.is_pattern else ()
        # If a column is missing, any other may be that column under another name, and the row may
        # be gone by the time that the table is fixed.
        omitted = frozenset(() if problem else (i for i, slot in enumerate(slots) if slot is None))
        found = problem or self._payload_problem(types) or tuple(types)
        plan = RowPlan(
            found, len(self._columns), slots, relation, self._keeps_rows, binary, names, omitted
        )
        if (mark := self._table.layout.sent) and mark.column.encode() in logged:
            at = logged.index(mark.column.encode())
            is_boolean = logged_types[at] == "boolean"
            plan = replace(plan, mark_slots=[*[None] * at, 0], has_boolean_mark=is_boolean)
        self._plans[relation.oid] = plan
        return plan

    def _has_columns(self, relation: RelationMessage) -> list[bool]:
        """Return for each of the layout's columns whether the relation has it."""
        logged = {name for name, _ in relation.columns}
        return [name.encode() in logged for name in self._table.layout.names]

    def _may_be_member(self, relation: RelationMessage) -> bool:
        return is_table_name(self._table, relation.name) and any(self._has_columns(relation))

    def _is_member(self, relation: RelationMessage) -> bool:
        has_columns = self._has_columns(relation)
        if not (any(has_columns) and is_member_name(self._table, relation.schema, relation.name)):
            if all(has_columns) and self._note_skipped is not None:
                self._note_skipped(relation.oid)
            return False
        if relation.oid in self._foreign:
            self._foreign.remove(relation.oid)
            warn_of_renamed(self._table, table_name(relation))
        return True

    def _may_lack(self, name: str, logged: Sequence[bytes], now: Sequence[_Attribute]) -> bool:
        """Whether the column did not exist yet, and is not needed; it may also be a renamed one."""
        exists = any(column.read_as == name for column in now)
        if name in self._optional and not exists:
            return True
        all_known = set(logged) <= {column.name for column in now}
        return exists and all_known and name in self._table.layout.addable | self._optional

    def _payload_problem(self, types: Sequence[str]) -> str | None:
        name, binary = reference(self._table.layout.payload).column, self._table.layout.binary
        logged = types[self._columns.index(name)]
        if (logged == "bytea") == binary:
            return None
        return f"when rows were written its column {name} had the type {logged}"

    def _is_journal(self, relation: RelationMessage) -> bool:
        """The slot may have rows of a table that was swapped out, or published by mistake."""
        statement = self._database.statement("is_published", oid=sql.Literal(relation.oid))
        had_its_name = table_name(relation) == f"{self._table.schema}.{self._table.table}"
        return had_its_name or bool(self._conn.execute(statement.encode()).fetchall())


def table_name(relation: RelationMessage) -> str:
    """Return a relation's schema and name, for messages."""
    return (relation.schema + b"." + relation.name).decode(errors="replace")


def _find(name: str, logged: Sequence[bytes], now: Sequence[_Attribute]) -> int | None:
    """Return the index of a column in the log: by its name, or by position after a rename."""
    position = next((i for i, column in enumerate(now) if column.read_as == name), None)
    encoded = name.encode() if position is None else now[position].name
    if encoded in logged:
        return logged.index(encoded)
    if position is None or position >= len(logged):
        return None
    positions = {column.name: i for i, column in enumerate(now)}
    # A dropped or generated column shifts the positions after it, by an unknown number.
    unshifted = all(column.is_logged for column in now[:position]) and all(
        positions.get(other, i) == i for i, other in enumerate(logged)
    )
    return position if unshifted else None
