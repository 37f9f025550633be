"""The columns that a layout requires, and how a table differs from them."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from bridge.journals.ports.findings import Finding, error
from bridge.layouts import Layout, TagColumn, TagFormat, TimeFormat, reference

__all__ = ["ColumnTypes", "Required", "check_journal", "differences"]

Required = Mapping[str, Sequence[str]]
"""Columns with their accepted types. A column without types may have any."""


@dataclass(frozen=True)
class ColumnTypes:
    """The types that one kind of database accepts for each use of a column; none means any."""

    key: Sequence[str] = ()
    sequence_nr: Sequence[str] = ()
    text_payload: Sequence[str] = ()
    binary_payload: Sequence[str] = ()
    times: Mapping[TimeFormat, Sequence[str]] = field(default_factory=dict)
    tags: Mapping[TagFormat, Sequence[str]] = field(default_factory=dict)
    event_type: Sequence[str] = ()
    json: Sequence[str] = ()
    id: Sequence[str] = ()

    def required(self, layout: Layout) -> Required:
        """Return the columns that are read. A column with several uses is typed by the first."""
        payload = self.binary_payload if layout.binary else self.text_payload
        uses = [
            (layout.timestamp, self.times.get(layout.time_format, ())),
            (layout.payload, payload),
            (layout.sequence_nr, self.sequence_nr),
            *(
                (name, self.binary_payload)
                for name in layout.persistence_id[-1:]
                if layout.binary_key
            ),
            *((name, self.key) for name in layout.persistence_id),
            *self._tag_column(layout),
            (layout.event_type, self.event_type),
            (layout.metadata, self.json),
            (layout.id, self.id),
        ]
        types = dict(reversed(uses))
        paths = (found for found in map(reference, layout.references) if found.members)
        types |= {path.column: self.json for path in paths}
        return {name: types.get(name, ()) for name in layout.stored_names}

    def _tag_column(self, layout: Layout) -> Iterator[tuple[str, Sequence[str]]]:
        tags = layout.tags
        if isinstance(tags, TagColumn):
            yield tags.column, self.json if tags.path else self.tags.get(tags.format, ())


def differences(required: Required, found: Mapping[str, Sequence[str]]) -> list[str]:
    """Describe each missing or mistyped column.

    Args:
        found: the table's columns, each with the spellings of its type, the plainest first.
    """
    wrong = []
    for name, accepted in required.items():
        expected = f", expected {' or '.join(accepted)}" if accepted else ""
        if name not in found:
            wrong.append(f"column {name}: no such column{expected}")
        elif accepted and set(accepted).isdisjoint(found[name]):
            wrong.append(f"column {name}: found {found[name][0]}{expected}")
    return wrong


def check_journal(name: str, layout: Layout, wrong: Iterable[str] | None) -> Iterator[Finding]:
    """Report what `init` cannot fix about a journal's table.

    Args:
        wrong: the `differences` of its columns; None if the table does not exist.
    """
    if wrong is None and not layout.is_own:
        yield error(
            f"table {name} does not exist",
            "let the application create it first, or grant the user SELECT on it",
        )
    for problem in wrong or ():
        yield error(
            f"{name} does not fit its layout: {problem}",
            f"correct `table`, `layout` or {layout.naming_keys}, or fix the table; then run "
            "`bridge init`",
        )
