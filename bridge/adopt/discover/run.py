"""Survey a database, and report the proposal."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from bridge.admin.text import listed, printable
from bridge.adopt.config_text import app_name, validated
from bridge.adopt.discover.adjustments import renamed_trace_headers
from bridge.adopt.discover.database import DatabaseSurvey
from bridge.adopt.discover.differences import differences, zone_problems
from bridge.adopt.discover.guessing import Guess, Guesses, likelihood, mappings
from bridge.adopt.discover.output import proposal_yaml, store_yaml, url_without_secrets
from bridge.adopt.discover.proposal import (
    JOURNAL,
    Proposal,
    Settings,
    candidates,
    not_found,
    propose,
    revised,
    with_stand_in_payload,
)
from bridge.adopt.discover.sample import sample_record
from bridge.adopt.discover.stores import propose_store
from bridge.adopt.discover.tables import TableFacts
from bridge.adopt.discover.unfit_rows import held_rows, row_risks
from bridge.adopt.learning.take_over import Search, compare_with_poller
from bridge.adopt.shadow.run import WatchProgress
from bridge.clock import wall_clock_ms
from bridge.config.backends.known import backend_of, url_problem
from bridge.core.plurals import count_of
from bridge.drivers.url_parts import UrlParts
from bridge.errors import SetupError
from bridge.relay.risks import risk_refusal

__all__ = ["discover_config"]

_SAMPLED_SHAPES: Final = 10
_SAMPLED_MEMBERS: Final = 5
"""Of tables of one shape, so many are tried until one has rows."""

_RUN_INIT: Final = "run `bridge init`"
"""The hint of a finding that is normal at this point."""


class DiscoveredConfig(NamedTuple):
    """The output, lines for the operator, and the error if the output cannot be used yet."""

    yaml: str
    notes: list[str]
    error: SetupError | None


def discover_config(
    url: str,
    bootstrap_servers: str,
    *,
    app: str | None,
    table: str | None,
    helm: bool,
    environ: Mapping[str, str],
    topics: Sequence[str] = (),
    watch_s: float = 0,
    progress: WatchProgress = lambda _: None,
) -> DiscoveredConfig:
    """Propose a configuration; raise `SetupError` if there is no table to propose one for.

    Args:
        topics, watch_s, progress: see `Search`.
    """
    if not url_problem(url) and "watermark" in backend_of(url).orderings:
        settings = Settings(url, app or app_name(UrlParts(url).name), bootstrap_servers)
        return _discover_store(settings, table, helm=helm, environ=environ)
    survey = DatabaseSurvey(url)
    name = app or app_name(survey.name.rpartition("/")[2].removesuffix(".db"))
    settings = Settings(url, name, bootstrap_servers)
    validated(settings.document({"url": url, "layout": "bridge"}))  # the arguments alone
    tables = [t for t in survey.tables() if "bridge_" not in (t.schema[:7], t.name[:7])]
    guessed = _guessed(survey, settings, tables, table)
    search = Search(environ, topics, watch_s, progress)
    poller = compare_with_poller(survey, settings, guessed, search)
    if guessed.table.stand_in_payload and not any(one.compared for one in poller.proof):
        raise _no_payload(guessed.table, poller.account)
    proposal = poller.proposal
    shown_url, todo = _url_to_show(settings, environ, helm=helm)
    record, parked = sample_record(proposal)
    journal = proposal.config.journals[JOURNAL]
    layout, shadow = journal.effective_layout, poller.shadow
    newest = replace(proposal.table, rows=tuple(survey.newest_rows(proposal.table, layout)))
    risks = row_risks(newest, layout, wall_clock_ms())
    held = held_rows(newest, layout.sent) if journal.replaces_poller else None
    refused = [*risks, held] if held else risks  # a running poller may yet send its held rows
    shadow_lines = filter(None, (shadow.counts, shadow.limit, *shadow.details())) if shadow else ()
    unsure = _unsure(proposal)
    sampled = count_of(len(proposal.table.rows), "sampled row")
    no_record = "none: no row was read, so the guesses rest on names and types alone"
    # The file goes into version control, so only these notes quote rows and records.
    sections = {
        "Seen in the rows": [
            f"{key}: {listed(guess.seen)}" for key, guess in unsure.items() if guess.seen
        ],
        "Proof": list(map(str, poller.proof)),
        "Shadow run": list(shadow_lines),
        "`bridge init` would refuse the table": [
            f"{risk.what} → {risk.remedy}" for risk in refused
        ],
        "UNSURE": poller.caveats,
        "Topics": poller.account,
        "Before `bridge init`": [*(obstacle.remedy for obstacle in proposal.required), *todo],
        "After `bridge init`, before the relay": poller.next_steps,
        "For the log instead, or many tables, do this and rerun discover before `bridge init`": [
            obstacle.remedy for obstacle in proposal.for_log
        ],
        "Or, for a trigger in place of the log, run discover again after this": [
            obstacle.remedy for obstacle in proposal.for_trigger
        ],
        "Where bridge may differ from your poller": differences(
            proposal.table, layout, wall_clock_ms(), knows_records=bool(poller.proof)
        ),
        f"{len(parked)} of {sampled} would be parked": parked[:1],
        "Sample record": record or ([] if proposal.table.rows else [no_record]),
    }
    summary = [_summary(proposal)]
    if unsure:
        summary.append(f"Check the values that the file marks as UNSURE: {', '.join(unsure)}")
    yaml, notes = proposal_yaml(settings, proposal, shown_url), _notes(summary, sections)
    error = _error(proposal, record, parked)
    if risks and error is None:
        error = risk_refusal(JOURNAL, risks)
    return DiscoveredConfig(yaml, notes, _failed_proof() if poller.has_failed else error)


def _discover_store(
    settings: Settings, table: str | None, *, helm: bool, environ: Mapping[str, str]
) -> DiscoveredConfig:
    backend = backend_of(settings.url)
    keys, findings, risks = propose_store(settings, backend, table)
    shown_url, todo = _url_to_show(settings, environ, helm=helm)
    remarks = [found for found in findings if found.hint != _RUN_INIT]
    sections = {
        "Before `bridge init`": [*(risk.remedy for risk in risks), *todo],
        "Warnings": [f"{found.what} → {found.hint}" for found in remarks],
    }
    yaml = store_yaml(settings, keys, shown_url)
    notes = _notes([f"{backend.title}: layout {keys['layout']}"], sections)
    return DiscoveredConfig(yaml, notes, risk_refusal(JOURNAL, risks) if risks else None)


def _url_to_show(
    settings: Settings, environ: Mapping[str, str], *, helm: bool
) -> tuple[str | None, list[str]]:
    """Return the value of ``url``, None for a Secret, and how the user provides its secrets."""
    if helm:
        create = (
            f'kubectl create secret generic {settings.app}-db --from-literal=url="$DATABASE_URL"'
        )
        return None, [create]
    url, variables = url_without_secrets(settings.url, environ)
    return url, [f"Set the environment variable {variable}." for variable in variables]


def _notes(summary: Sequence[str], sections: Mapping[str, Sequence[str]]) -> list[str]:
    notes = list(summary)
    for title, items in sections.items():
        notes += [f"{title}:", *(f"  {item}" for item in items)] if items else []
    return list(map(printable, notes))


def _guessed(
    survey: DatabaseSurvey, settings: Settings, tables: list[TableFacts], wanted: str | None
) -> Proposal:
    """Return the proposal that the database alone suggests."""
    groups = candidates(tables, wanted)
    groups[:_SAMPLED_SHAPES] = [_sampled(survey, group) for group in groups[:_SAMPLED_SHAPES]]
    # The rows may show that a table is no journal after all.
    groups = [group for group in groups if wanted or likelihood(group[0], tables)]
    if not groups or not any(mappings(groups[0][0], tables)):
        plain = with_stand_in_payload(tables, wanted)
        groups = [[survey.sampled(plain)]] if plain else groups
    if not groups:
        raise not_found(tables, wanted)
    proposal = propose(settings, groups, tables, survey.obstacles(groups[0][0]))
    journal = proposal.config.journals[JOURNAL]
    for found, zone in zone_problems(journal, "", wall_clock_ms()):
        columns = proposal.columns | {"timezone": Guess(zone, found.what, unsure=True)}
        proposal = revised(settings, replace(proposal, columns=columns))
    if headers := renamed_trace_headers(journal.effective_layout, proposal.table):
        proposal = revised(settings, replace(proposal, records={"headers": headers}))
    return proposal


def _no_payload(table: TableFacts, account: Sequence[str]) -> SetupError:
    what = f"{table} cannot be read: no column looks like a payload, and no record shows the value"
    hint = (
        "if its poller deletes the rows that it has sent, add `--watch 60` while it runs; "
        "or name another table with --table, or write `columns` by hand"
    )
    return SetupError(printable(" ".join([f"{what}.", *account])), hint, code="journal-unfit")


def _sampled(survey: DatabaseSurvey, group: list[TableFacts]) -> list[TableFacts]:
    """Move a table that has rows to the front."""
    for member in group[:_SAMPLED_MEMBERS]:
        if (sampled := survey.sampled(member)).rows:
            return [sampled, *(other for other in group if other is not member)]
    return group


def _summary(proposal: Proposal) -> str:
    journal = proposal.config.journals[JOURNAL]
    how = "with a trigger" if journal.install else "without a trigger"
    table = ".".join(filter(None, [journal.schema_name, journal.table]))
    return f"{table}: layout {journal.layout}, ordering {journal.effective_ordering}, {how}"


def _unsure(proposal: Proposal) -> Guesses:
    """Return the guesses that the file marks as unsure, by key."""
    topics = {f"topics.{key}": guess for key, guess in proposal.topics.items()}
    parts = {
        f"records.{section}.{name}": guess
        for section, guesses in proposal.records.items()
        for name, guess in guesses.items()
    }
    if proposal.record_time:
        parts["records.timestamp"] = proposal.record_time
    guesses = proposal.keys | proposal.columns | topics | parts
    return {key: guess for key, guess in guesses.items() if guess.unsure}


def _failed_proof() -> SetupError:
    return SetupError(
        "with this configuration, consumers would get other records than from the poller",
        "correct the output by the differences above, and test it with `bridge check --connect` or "
        "`--watch`. If they are harmless, add `accept_risks: [changed-records]` to the journal",
        code="risk-refused",
    )


def _error(proposal: Proposal, record: list[str], parked: list[str]) -> SetupError | None:
    if required := proposal.required:
        return SetupError(
            "`bridge init` would fail with this role on this server",
            "do what is listed above; the printed configuration is then ready",
            code="database-privilege" if required[0].is_grant else "database-settings",
        )
    if parked and not record:
        what = "none of the sampled rows could be published"
        return SetupError(what, "correct `columns` in the output", code="journal-unfit")
    return None
