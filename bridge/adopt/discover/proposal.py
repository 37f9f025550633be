"""Choose the table and the ordering. The configuration model decides which are possible."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, Final

from pydantic import ValidationError

from bridge.admin.text import listed, printable
from bridge.adopt.config_text import validated
from bridge.adopt.discover.adjustments import (
    key_guesses,
    shared_key_guesses,
    tag_guesses,
    trace_guesses,
)
from bridge.adopt.discover.guessing import (
    Guess,
    Guesses,
    is_outbox,
    likelihood,
    mappings,
    unreadable_payload,
)
from bridge.adopt.discover.payload_type import require_readable_payload
from bridge.adopt.discover.poller import sent_guess, start_guess, topic_name
from bridge.adopt.discover.table_sets import is_archive, kept_apart, matches, pattern
from bridge.adopt.discover.tables import Obstacle, TableFacts
from bridge.config import Config
from bridge.config.backends.known import backend_of
from bridge.config.columns import Columns, layout_of
from bridge.errors import ConfigError, SetupError
from bridge.layouts import Layout
from bridge.layouts.marks import is_updated_later

__all__ = [
    "JOURNAL",
    "Proposal",
    "Settings",
    "candidates",
    "not_found",
    "propose",
    "revised",
    "with_stand_in_payload",
]

JOURNAL: Final = "outbox"
_WEEK_MS: Final = 7 * 24 * 3_600_000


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
        keys, columns, topics: the journal's keys, and those of its two sections.
        required: the obstacles that `bridge init` would meet.
        for_log: the further obstacles that ruled out reading the log.
        for_trigger: the obstacles of a trigger, if that avoids changes that the log requires.
        delete_after_ms: a value that the configuration would accept, if there is one.
        records: the sections ``value`` and ``headers`` of the journal's ``records``.
        record_time: its key ``timestamp``.
    """

    config: Config
    table: TableFacts
    keys: Guesses
    columns: Guesses
    topics: Guesses
    required: Sequence[Obstacle]
    for_log: Sequence[Obstacle] = ()
    for_trigger: Sequence[Obstacle] = ()
    delete_after_ms: int | None = None
    records: Mapping[str, Guesses] = field(default_factory=dict)
    record_time: Guess | None = None


def candidates(tables: Sequence[TableFacts], wanted: str | None) -> list[list[TableFacts]]:
    """Return the tables that may be journals, grouped by shape, the likeliest first.

    An archive is a group of its own, after all others.
    """
    chosen = [t for t in tables if wanted in (t.name, str(t)) or not wanted]
    groups = defaultdict(list)
    for score, candidate in sorted(
        ((likelihood(t, tables), t) for t in chosen), key=lambda s: -s[0]
    ):
        if score or wanted:
            groups[
                frozenset((name, kind) for name, (kind, *_) in candidate.columns.items())
            ].append(candidate)
    archives = [other for alike in groups.values() for other in alike if is_archive(other, alike)]
    sources = ([other for other in alike if other not in archives] for alike in groups.values())
    return [*filter(None, sources), *([archive] for archive in archives)]


def not_found(tables: Sequence[TableFacts], wanted: str | None) -> SetupError:
    """Return the error for a database without candidates."""
    what = f"table {wanted} was not found" if wanted else "no journal or outbox table was found"
    hint = f"name one of these with --table: {printable(listed(tables))}"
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
    require_readable_payload(table)
    for mapping in mappings(table, tables):
        options = []
        for keys, columns, topics in _options(settings, mapping, groups, tables):
            journal = _journal_keys(settings, keys, columns, topics, {})
            try:
                config = validated(settings.document(journal))
            except ConfigError as error:
                problem = error.what
                continue
            found = config.journals[JOURNAL]
            is_pattern = (found.schema_name or "", found.table) != (table.schema, table.name)
            if found.has_many_tables == is_pattern:
                reads_log = found.capabilities.reads_log
                uses = {"pattern": is_pattern, "trigger": found.install, "log": reads_log}
                required = [obstacle for obstacle in obstacles if uses.get(obstacle.blocks, True)]
                option = Proposal(config, table, keys, columns, topics, required)
                options.append(replace(option, delete_after_ms=_clean_up(settings, journal)))
        if options:
            best = min(options, key=_effort)
            for_log = [
                obstacle for obstacle in options[0].required if obstacle not in best.required
            ]
            for_trigger = (
                options[-1].required if _changes_server(best) and best is not options[-1] else ()
            )
            return replace(best, for_log=for_log, for_trigger=for_trigger)
    hint = "name another table with --table, or write `columns` by hand"
    raise SetupError(printable(f"{table} cannot be read: {problem}"), hint, code="journal-unfit")


def revised(settings: Settings, proposal: Proposal) -> Proposal:
    """Return a proposal whose guesses have changed with its new configuration.

    Raises:
        ConfigError: that is invalid.
    """
    sections = (proposal.keys, proposal.columns, proposal.topics, proposal.records)
    journal = _journal_keys(settings, *sections)
    if proposal.record_time:
        journal["records"] = journal.get("records", {}) | {"timestamp": proposal.record_time.value}
    config = validated(settings.document(journal))
    return replace(proposal, config=config, delete_after_ms=_clean_up(settings, journal))


def with_stand_in_payload(tables: Sequence[TableFacts], wanted: str | None) -> TableFacts | None:
    """Return an outbox table whose poller must build its values from columns, as none is a payload.

    Its id is used instead, because a row without a payload is parked.
    """
    for table in tables:
        is_meant = wanted in (table.name, str(table)) if wanted else is_outbox(table)
        ids = [name for key in table.unique if len(key) == 1 for name in key]
        has_payload = unreadable_payload(table) or any(mappings(table, tables))
        if is_meant and ids and not has_payload:
            return replace(table, stand_in_payload=ids[0])
    return None


def _journal_keys(
    settings: Settings,
    keys: Guesses,
    columns: Guesses,
    topics: Guesses,
    records: Mapping[str, Guesses],
) -> dict[str, Any]:
    shape = {name: _values(parts) for name, parts in records.items() if parts}
    sections = {"columns": _values(columns), "topics": _values(topics), "records": shape}
    journal = {"url": settings.url, **_values(keys)}
    return journal | {name: section for name, section in sections.items() if section}


def _effort(option: Proposal) -> tuple[bool, bool, bool]:
    """Prefer what can work, then what works now, and then grants to changes of the server."""
    is_impossible = any(obstacle.is_permanent for obstacle in option.required)
    return is_impossible, bool(option.required), _changes_server(option)


def _changes_server(option: Proposal) -> bool:
    own = (obstacle for obstacle in option.required if obstacle.blocks != "all")
    return any(not obstacle.is_grant for obstacle in own)


def _options(
    settings: Settings,
    mapping: Guesses,
    groups: Sequence[Sequence[TableFacts]],
    tables: Sequence[TableFacts],
) -> Iterator[tuple[Guesses, Guesses, Guesses]]:
    """Yield a journal's keys, its columns and its topics, the most desirable first."""
    group, table = groups[0], groups[0][0]
    joins_ids = backend_of(settings.url).name != "mysql"
    try:
        mapping = mapping | tag_guesses(mapping, _layout(mapping), table, tables)
        mapping = mapping | key_guesses(mapping, _layout(mapping), table, joins_ids=joins_ids)
        layout = _layout(mapping)
        if not joins_ids:
            mapping = mapping | shared_key_guesses(mapping, layout, table)
    except ValidationError:  # `propose` reports it
        yield {"layout": mapping["layout"]}, _columns(mapping), {}
        return
    columns = _columns(mapping)
    topics: Guesses = {}
    if not layout.is_event_store:
        topics["name"] = topic_name(table, mapping["layout"].value, layout)
        if sent := sent_guess(table, layout, keeps_topics=topics["name"].value == "{tag}"):
            columns["sent"] = sent
    guess = None if "sent" in columns else start_guess(table, layout)
    start = {"start": guess} if guess else {}
    for members in (group, [table]) if len(group) > 1 else (group,):
        schema, name = pattern([t.schema for t in members]), pattern([t.name for t in members])
        matching = [t for t in tables if matches(schema, t.schema) and matches(name, t.name)]
        if len(members) > 1 and (name == "*" or len(matching) != len(members)):
            continue
        reason = ""
        if len(members) > 1:
            reason = f"{listed(members)}, and later matches; none may get copies of another's rows"
        if others := [item for each in groups for item in each if item not in members]:
            reason = f"{reason or 'the likeliest'}; or --table {listed(others)}"
        place = {"schema": Guess(schema or None), "table": Guess(name, reason, bool(reason))}
        routed = kept_apart(columns, layout, table, *((schema, name) if members[1:] else ("", "")))
        routed = routed | trace_guesses(routed, layout, table)
        for ordering in _orderings(settings, table, layout):
            yield {"layout": mapping["layout"]} | place | ordering | start, routed, topics


def _columns(mapping: Guesses) -> Guesses:
    return {key: guess for key, guess in mapping.items() if key != "layout"}


def _layout(mapping: Guesses) -> Layout:
    columns = Columns.model_validate(_values(_columns(mapping)))
    return layout_of(mapping["layout"].value, columns)


def _orderings(settings: Settings, table: TableFacts, layout: Layout) -> list[Guesses]:
    """Return the log and the trigger: no other way reads a row that is deleted at once."""
    if moving := [name for name in table.partition_key if is_updated_later(layout, name)]:
        reason = f"wal would publish a row again when {moving[0]} moves it to another partition"
        return [{"install": Guess("outbox", reason, True)}]
    logs = [name for name in backend_of(settings.url).orderings if name in ("wal", "binlog")]
    return [*({"ordering": Guess(name)} for name in logs), {"install": Guess("outbox")}]


def _clean_up(settings: Settings, journal: dict[str, Any]) -> int | None:
    """Return a `delete_after_ms` that the journal accepts; 0 is for a table without a time."""
    for age in (_WEEK_MS, 0):
        with suppress(ConfigError):
            validated(settings.document(journal | {"delete_after_ms": age}))
            return age
    return None


def _values(guesses: Guesses) -> dict[str, Any]:
    return {key: guess.value for key, guess in guesses.items() if guess.value is not None}
