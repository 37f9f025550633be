"""Adjust guessed `columns` to a table's tags, unique keys and trace columns."""

from collections.abc import Collection
from typing import Final

from bridge.adopt.discover.guessing import Guess, Guesses, names_tenant, numbered_by, topic_columns
from bridge.adopt.discover.tables import TableFacts, plain_name
from bridge.layouts import Layout
from bridge.records.formats.transforms import DEBEZIUM_TRACE_COLUMN, TRACE_HEADERS

__all__ = [
    "key_guesses",
    "renamed_trace_headers",
    "shared_key_guesses",
    "tag_guesses",
    "trace_guesses",
]

_NO_TAGS: Final = "[]"


def tag_guesses(
    mapping: Guesses, layout: Layout, table: TableFacts, beside: Collection[TableFacts]
) -> Guesses:
    """Replace a built-in layout's tags if no sampled row has any; mark it if some may lack them."""
    if mapping["layout"].value == "custom":  # its tags were chosen by the rows
        return {}
    if tag_table := layout.tag_table:
        source = tag_table.table
        has_tags = any(other.rows for other in beside if other.name == source)
        may_lack_tags = not has_tags
    elif (column := layout.tag_column) and column in table.columns:
        source = column
        tagged = [tags for tags in table.values(column) if tags != _NO_TAGS]
        has_tags = bool(tagged)
        is_optional = layout.is_event_store and table.columns[column].nullable
        may_lack_tags = len(tagged) < len(table.rows) if table.rows else is_optional
    else:
        return {}
    if not may_lack_tags:
        return {}
    columns = [name for name in topic_columns(table) if name != source]
    key, value = ("tags_column", columns[0]) if columns else ("tags", "events")
    if table.rows and not has_tags:
        reason = f"no tag was found in {source}, and an event without a tag is not published"
        return {key: Guess(value, reason, unsure=True)}
    name, reason = mapping["layout"].value, mapping["layout"].reason
    reason += f"; an event without a tag in {source} is not published"
    reason += f", unless you add `{key}: {value}` to columns"
    return {"layout": Guess(name, reason, unsure=True)}


def key_guesses(mapping: Guesses, layout: Layout, table: TableFacts, *, joins_ids: bool) -> Guesses:
    """Extend the persistence id by the columns, such as a tenant, that make an event unique.

    Args:
        joins_ids: the database allows an id of several columns. If not, a mapping with sequence
            numbers becomes invalid, so that the next one numbers the events on arrival.
    """
    number = layout.sequence_nr or layout.identity
    if number is None or number not in table.columns:
        return {}
    if table.columns[number].rises or table.columns[number].kind == "uuid":  # it never repeats
        return {}
    known = {*layout.persistence_id, number}
    if any(key <= known for key in table.unique):
        return {}
    needed = known if layout.sequence_nr else {number}
    wider = [key - known for key in table.unique if key >= needed]
    extra = min(wider, key=len, default=frozenset[str]())
    scope = [name for name in table.columns if name in extra and _is_scope(name, layout, table)]
    if not scope:
        return {}
    reason = f"{number} is unique only with {', '.join(scope)}"
    if joins_ids or layout.sequence_nr:
        key = [*scope, *layout.persistence_id]
        reason += "; without that in the key, different events would be dropped as duplicates"
    else:
        key = list(layout.persistence_id)
        reason += f"; rows with the same {number}, key and payload are published as one event"
    if (before := mapping.get("persistence_id")) and before.unsure:
        reason += f"; {before.reason}"
    return {"persistence_id": Guess(key, reason, unsure=True)}


def shared_key_guesses(mapping: Guesses, layout: Layout, table: TableFacts) -> Guesses:
    """Mark a key that tenants share, on a database that allows only one column in it."""
    if layout.sequence_nr:
        return {}
    for key in table.unique:
        pair = numbered_by(key)
        if pair is None or (pair[0],) != layout.persistence_id or key == set(pair):
            continue
        entity, number = pair
        tenants = ", ".join(sorted(key - set(pair)))
        reason = (
            f"{number} is unique only with {tenants}, but a key is one column on this database, "
            "so bridge numbers the events as they arrive"
        )
        if not (layout.id or layout.timestamp):
            reason += "; no id or time orders the present rows, so `bridge init` may refuse them"
        if (before := mapping.get("persistence_id")) and before.unsure:
            reason += f"; {before.reason}"
        return {"persistence_id": Guess(entity, reason, unsure=True)}
    return {}


def _is_scope(name: str, layout: Layout, table: TableFacts) -> bool:
    """A unique key must include the partition key, whose times, flags and numbers are no ids."""
    facts = table.columns[name]
    if facts.rises or name in (layout.id, layout.timestamp):
        return False
    if facts.kind == "integer":
        return names_tenant(name) or name not in table.partition_key
    return facts.kind in ("text", "enum", "uuid")


def trace_guesses(mapping: Guesses, layout: Layout, table: TableFacts) -> Guesses:
    """Publish the columns that hold a W3C trace context or Debezium's span context."""
    unread = [name for name in table.columns if name not in layout.names]
    found: Guesses = {}
    if traces := [name for name in unread if name in TRACE_HEADERS]:
        before = mapping.get("headers", Guess(list(layout.headers)))
        headers = [before.value] if isinstance(before.value, str) else before.value
        found["headers"] = before._replace(value=[*headers, *traces])
    if spans := [name for name in unread if plain_name(name) == DEBEZIUM_TRACE_COLUMN]:
        found["trace_context"] = Guess(spans[0], "by its name")
    return found


def renamed_trace_headers(layout: Layout, table: TableFacts) -> Guesses:
    """Return `records.headers` for a column like ``trace_parent``: tracers need the W3C name."""
    unread = (name for name in table.columns if name not in layout.names)
    traces = (name for name in unread if plain_name(name) in TRACE_HEADERS)
    return {plain_name(name): Guess(name, "by its name") for name in traces}
