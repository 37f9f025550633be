"""Choose the table and the ordering. The configuration model decides which are possible."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from os.path import commonprefix
from typing import Any, Final

from bridge.config import Config
from bridge.config.backends.known import backend_of
from bridge.config.columns import layout_of
from bridge.errors import ConfigError, SetupError
from bridge.layouts import FixedTags
from bridge.layouts.references import SCHEMA, TABLE
from bridge.ops.config_text import validated
from bridge.ops.discover.guessing import Guess, Guesses, likelihood, mappings, status_column
from bridge.ops.discover.tables import Obstacle, TableFacts
from bridge.ops.text import printable

__all__ = ["JOURNAL", "Proposal", "Settings", "candidates", "not_found", "propose"]

JOURNAL: Final = "outbox"
_LISTED: Final = 8


@dataclass(frozen=True)
class Settings:
    """The parts of the configuration that the user gives."""

    url: str
    app: str
    bootstrap_servers: str

    def document(self, journal: dict[str, Any]) -> dict[str, Any]:
        """Return the whole configuration around a journal's keys."""
        kafka = {"bootstrap_servers": self.bootstrap_servers}
        return {"app": self.app, "kafka": kafka, "journals": {JOURNAL: journal}}


@dataclass(frozen=True)
class Proposal:
    """A valid configuration for one table, or for several of one shape.

    Attributes:
        keys, columns: the journal's keys, and those of its ``columns``.
        required: the obstacles that `bridge init` would meet.
        for_log: the further obstacles that ruled out reading the log.
    """

    config: Config
    table: TableFacts
    keys: Guesses
    columns: Guesses
    required: Sequence[Obstacle]
    for_log: Sequence[Obstacle]


def candidates(tables: Sequence[TableFacts], wanted: str | None) -> list[list[TableFacts]]:
    """Return the tables that may be journals, grouped by shape, the likeliest first."""
    chosen = [t for t in tables if wanted in (t.name, str(t)) or not wanted]
    groups = defaultdict(list)
    for score, one in sorted(((likelihood(t, tables), t) for t in chosen), key=lambda s: -s[0]):
        if score or wanted:
            groups[frozenset((name, kind) for name, (kind, *_) in one.columns.items())].append(one)
    return list(groups.values())


def not_found(tables: Sequence[TableFacts], wanted: str | None) -> SetupError:
    """Return the error for a database without candidates."""
    what = f"table {wanted} was not found" if wanted else "no journal or outbox table was found"
    hint = f"name one of these with --table: {printable(_listed(tables))}"
    empty = "the role sees no table of an application: check the URL's database and the grants"
    return SetupError(what, hint if tables else empty, code="journal-unfit")


def propose(
    settings: Settings,
    groups: Sequence[Sequence[TableFacts]],
    tables: Sequence[TableFacts],
    obstacles: Sequence[Obstacle],
) -> Proposal:
    """Return the proposal for the first group, whose first table has the sampled rows.

    Raises:
        SetupError: no valid configuration reads it.
    """
    table, problem = groups[0][0], "no column looks like a payload"
    for mapping in mappings(table, tables):
        options = []
        for keys, columns in _options(settings, mapping, groups, tables):
            journal = _values(keys) | ({"columns": _values(columns)} if columns else {})
            try:
                config = validated(settings.document({"url": settings.url, **journal}))
            except ConfigError as error:
                problem = error.what
                continue
            found = config.journals[JOURNAL]
            is_pattern = (found.schema_name or "", found.table) != (table.schema, table.name)
            if found.has_many_tables == is_pattern:
                reads_log = found.capabilities.reads_log
                uses = {"pattern": is_pattern, "trigger": found.install, "log": reads_log}
                required = [one for one in obstacles if uses.get(one.blocks, True)]
                options.append(Proposal(config, table, keys, columns, required, ()))
        if options:
            best = min(options, key=_effort)
            return replace(best, for_log=[o for o in options[0].required if o not in best.required])
    hint = "name another table with --table, or write `columns` by hand"
    raise SetupError(printable(f"{table} cannot be read: {problem}"), hint, code="journal-unfit")


def _effort(option: Proposal) -> tuple[bool, int]:
    """Prefer what works now, and then grants to changes of the server."""
    return bool(option.required), sum(not one.is_grant for one in option.required)


def _options(
    settings: Settings,
    mapping: Guesses,
    groups: Sequence[Sequence[TableFacts]],
    tables: Sequence[TableFacts],
) -> Iterator[tuple[Guesses, Guesses]]:
    """Yield a journal's keys and its columns, the most desirable first."""
    group, table = groups[0], groups[0][0]
    logs = [name for name in backend_of(settings.url).orderings if name in ("wal", "binlog")]
    by_id = Guess("none", "no trigger, but misses rows that are deleted soon; or outbox", True)
    orderings = [{"ordering": Guess(name)} for name in logs]
    orderings += [{"install": by_id}, {"install": Guess("outbox")}]
    start = {}
    if status := status_column(table):
        reason = (
            f"publishes again the rows that {status} marks as published by another relay; "
            "`start: now` skips all present rows, so let that relay finish them first"
        )
        start["start"] = Guess("beginning", reason, True)
    columns = {key: guess for key, guess in mapping.items() if key != "layout"}
    for members in (group, [table]) if len(group) > 1 else (group,):
        schema, name = _pattern([t.schema for t in members]), _pattern([t.name for t in members])
        matching = [t for t in tables if _matches(schema, t.schema) and _matches(name, t.name)]
        if len(members) > 1 and (name == "*" or len(matching) != len(members)):
            continue
        others = [one for each in groups for one in each if one not in members]
        reason = f"{len(members)} tables of one shape" if len(members) > 1 else ""
        if others:
            reason = f"{reason or 'the likeliest'}; or --table {_listed(others)}"
        place = {"schema": Guess(schema or None), "table": Guess(name, reason, bool(others))}
        routed = _routed(columns, mapping, schema, name) if len(members) > 1 else columns
        for ordering in orderings:
            yield {"layout": mapping["layout"]} | place | ordering | start, routed


def _routed(columns: Guesses, mapping: Guesses, schema: str, name: str) -> Guesses:
    """Give each of many tables its own topic, unless the rows name theirs."""
    layout = layout_of(mapping["layout"].value, None)
    if "tags_column" in columns or not isinstance(layout.tags, FixedTags):
        return columns
    parts = [part for part, glob in ((SCHEMA, schema), (TABLE, name)) if "*" in glob]
    kept = {key: guess for key, guess in columns.items() if key != "tags"}
    return kept | {"tags_column": Guess(parts, "a topic for each table; or tags: events", True)}


def _pattern(names: list[str]) -> str:
    """Return the only name, or a ``*`` between the words that all names begin and end with."""
    if len(set(names)) == 1:
        return names[0]
    words = [re.findall("[A-Z]?[a-z]+|[0-9]+|.", name) for name in names]
    start = commonprefix(words)  # noqa: RUF071 - no paths
    end = commonprefix([one[len(start) :][::-1] for one in words])  # noqa: RUF071
    return "".join([*start, "*", *reversed(end)])


def _matches(pattern: str, name: str) -> bool:
    return bool(re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), name))


def _values(guesses: Guesses) -> dict[str, Any]:
    return {key: guess.value for key, guess in guesses.items() if guess.value is not None}


def _listed(tables: Sequence[TableFacts]) -> str:
    more = f" and {len(tables) - _LISTED} more" if len(tables) > _LISTED else ""
    return ", ".join(map(str, tables[:_LISTED])) + more
