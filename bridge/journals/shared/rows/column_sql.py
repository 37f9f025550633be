"""Translate a third-party layout into SQL expressions with bridge's column names.

Databases differ only in the fragments of their `source.sql`, and in how they quote.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from bridge.journals.shared.rows.mapper import PROBLEM_PREFIX
from bridge.layouts import FixedTags, Layout, TagColumn, TagTable, reference
from bridge.layouts.zones import offset_lists

__all__ = ["ColumnSql", "missing_payload"]


def missing_payload(layout: Layout) -> str:
    """Return the metadata of an event whose payload path leads nowhere, which parks it."""
    return (
        f"{PROBLEM_PREFIX}its row has no valid JSON at {layout.payload}; the payload is that column"
    )


@dataclass(frozen=True)
class ColumnSql:
    """Builds the expressions for one SQL dialect.

    Attributes:
        fragments: named SQL templates, with placeholders such as `{column}`.
        quoted: quotes an identifier.
        literal: renders a string, a boolean or a list of strings as a SQL literal.
    """

    fragments: Mapping[str, str]
    quoted: Callable[[str], str]
    literal: Callable[[str | bool | list[str]], str]

    def columns(
        self, layout: Layout, raw: str, beside: Callable[[str], str] | None = None
    ) -> dict[str, str]:
        """Return an expression for each of bridge's columns; NULL for those the layout lacks.

        They are `persistence_id`, `sequence_nr`, `payload` (string or bytes), `tags` (JSON, or
        joined by commas), `timestamp` (ms), `event_type`, `metadata` (JSON), `time_as_utc`, which
        ignores the layout's zone, and `moment`, the backfill's sort key: the rising id, or that.

        Args:
            raw: the alias of the journal's table.
            beside: qualifies the name of another table in the journal's schema; None: only quote
                it.
        """

        def column(name: str) -> str:
            # A time needs no more digits, and its expression is as deep as SQLite's parser allows.
            return self.value(raw, name, exact=name != layout.timestamp)

        def part(name: str, of: str | None, **values: str) -> str:
            return self._fill(name, column=column(of), **values) if of else "NULL"

        time = zoned = part(f"time_{layout.time_format}", layout.timestamp)
        if zone := layout.timezone:
            zoned = part("time_in_zone", layout.timestamp, time=time, **offset_lists(zone))
        *first, last = layout.persistence_id
        ids = [
            *(part("id_part", name) for name in first),
            part("id_bytes" if layout.binary_key else "id", last),
        ]
        persistence_id = self._fill("joined", parts=self.fragments["join"].join(ids))
        if layout.optional_key:
            persistence_id = f"coalesce({persistence_id}, {part('id', layout.identity)})"
        payload = part("payload_bytes" if layout.binary else "payload_text", layout.payload)
        metadata = self._metadata(layout, column)
        if (path := reference(layout.payload)).members:
            problem = self.literal(missing_payload(layout))
            metadata = f"CASE WHEN {payload} IS NULL THEN {problem} ELSE {metadata} END"
            payload = f"coalesce({payload}, {part('payload_text', path.column)})"
        return {
            "persistence_id": persistence_id,
            "sequence_nr": part("number", layout.sequence_nr),
            "payload": payload,
            "tags": self._tags(layout, column, beside or self.quoted),
            "timestamp": zoned if layout.timestamp else self.fragments["time_none"],
            "time_as_utc": time if layout.timestamp else "0",
            "event_type": part("text", layout.event_type),
            "metadata": metadata,
            "moment": column(layout.id) if layout.id else time if layout.timestamp else "0",
        }

    def value(self, raw: str, name: str, *, exact: bool = True) -> str:
        """Return a column of the row aliased `raw`; for a path, a string or NULL.

        Args:
            exact: a long number at the end of a path keeps its digits.
        """
        column, members = reference(name)
        found = f"{raw}.{self.quoted(column)}"
        return self._member(found, members, exact=exact) if members else found

    def _member(self, document: str, members: tuple[str, ...], *, exact: bool) -> str:
        *outer, path = (self.literal(f'$."{name}"') for name in members)
        for step in outer:
            document = self._fill("member", document=document, path=step)
        listed = self._fill("listed_member", document=document, path=path)
        last = "exact_member" if exact else "member"
        return self._fill(last, document=document, path=path, listed=listed)

    def wanted(self, layout: Layout, raw: str) -> str:
        """Return the condition that a row is an event."""
        if layout.skip is None:
            return self.fragments["every"]
        column, value = layout.skip
        return self._fill(
            "wanted", column=f"{raw}.{self.quoted(column)}", value=self.literal(value)
        )

    def _tags(
        self, layout: Layout, column: Callable[[str], str], beside: Callable[[str], str]
    ) -> str:
        match layout.tags:
            case FixedTags(tags):
                return self._fill("tags_fixed", tags=self.literal(list(tags)))
            case TagTable(table, name, keys):
                pairs = [f"tag.{self.quoted(key)} = {column(to)}" for key, to in keys.items()]
                return self._fill(
                    "tags_table",
                    column=self.quoted(name),
                    table=beside(table),
                    keys=" AND ".join(pairs),
                )
            case TagColumn(name, _, str() as path):
                return self._fill("tags_path", column=column(name), path=self.literal(path))
            case TagColumn(name, _, _, (_, *_) as prefixes):
                texts = (self._fill("text", column=column(part)) for part in (*prefixes, name))
                joined = " || '.' || ".join(texts)
                return self._fill("tags_value", column=f"({joined})")
            case TagColumn(name) if reference(name).members:  # the row mapper follows the path
                return self._fill("tags_unparsed", column=column(reference(name).column))
            case TagColumn(name, kind):
                return self._fill(f"tags_{kind}", column=column(name))

    def _metadata(self, layout: Layout, column: Callable[[str], str]) -> str:
        if not layout.carried:
            return self._fill("text", column=column(layout.metadata)) if layout.metadata else "NULL"
        pairs = [
            f"{self.literal(header)}, {self._fill('header', column=column(name))}"
            for header, name in layout.carried.items()
        ]
        headers = self._fill("metadata", headers=", ".join(pairs))
        if layout.metadata is None:
            return headers
        text = self._fill("text", column=column(layout.metadata))
        return self._fill("headers_and_metadata", headers=headers, metadata=text)

    def _fill(self, name: str, **values: str) -> str:
        return self.fragments[name].format(**values)
