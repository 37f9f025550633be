"""Format the results of `bridge verify` as text, and the rounds of ``--watch`` as JSON too."""

import json
from collections.abc import Iterator
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Final

from bridge.admin.losses import describe_losses, loss_hint
from bridge.admin.text import columns
from bridge.core.plurals import count_of
from bridge.ops.verify.watch import Round
from bridge.reconcile.verification.report import FindingKind, Report

__all__ = ["json_lines", "report_text", "text_lines"]

_DIFFERENCES: Final = tuple(kind for kind in FindingKind if kind.is_difference)

_NOTHING_COMPARED: Final = "no record was compared"

_ADVICE: Final = {
    "missing": "a topic was deleted or lost records, the journal was restored, or rows bypassed "
    "the relay: run `bridge check --connect`; `bridge cursors reanchor` publishes missing events. "
    "If it leaves rows that never reached the log of `wal` or `binlog`, stop the writers, let the "
    "relays catch up and stop them, and run `bridge uninstall` and `bridge init` first. Rows that "
    "bypassed an intact trigger must be deleted and inserted again",
    "duplicated": "another producer writes to the topic, or the cursor topic was lost: check the "
    "records' headers before a projection counts them twice",
    "inverted": "consumers that skip lower sequence numbers lose these events: check the "
    "records' headers to identify their producer. An accepted change of topics.partitioner also "
    "moves keys",
    "unexpected": "another producer writes to the topic, or the journal was restored to a time "
    "before these records (then run `bridge cursors reanchor`): grant the Write ACL only to the "
    "relay. For Debezium's records, stop the connector and run `bridge cut-over`",
    "changed": "the row was rewritten after it was published, or copied wrongly, or the journal "
    "was restored; consumers have the record's version. If the application rewrites rows on "
    "purpose, use --keys-only",
    "repeated_key": "only one of the rows can be that event: include the column that distinguishes "
    "them in `columns.persistence_id`, or give the others new sequence numbers",
    "unknown_order": "neither a rising id nor times more than 5 s apart show whether these rows "
    "are older than their key's record. They are unless an event was lost or filtered out; "
    "`bridge cursors reanchor` then lets you decide with --if-unknown",
    "deleted_unpublished": "they are lost unless a relay has read them already, or a change feed "
    "still holds them. Let a relay catch up: it publishes them, or reports the loss",
}
"""The hint printed for each kind of difference, and for a doubt that an operator can settle."""

_MAY_BE_LOST: Final = (
    FindingKind.UNIDENTIFIED,
    FindingKind.UNKNOWN_ORDER,
    FindingKind.DELETED_UNPUBLISHED,
)


def report_text(report: Report) -> str:
    """Format a report for the terminal."""
    bucket = f", one of {report.buckets} sample buckets" if report.buckets > 1 else ""
    counts = f"{count_of(report.rows, 'row')}, {count_of(report.records, 'record')} in its topics"
    lines = [f"journal {report.journal}{bucket}: {counts}", ""]
    rows = [
        (kind.label, report.count(kind), kind.meaning)
        for kind in FindingKind
        if kind.is_difference or report.count(kind)
    ]
    lines += [f"  {line}" for line in columns(rows, right=[1])]
    for kind in FindingKind:
        if report.count(kind):
            shown = report.examples(kind)
            lines += ["", f"{kind.label} (the first {len(shown)} of {report.count(kind)}):"]
            lines += [f"  {example}" for example in shown]
            if kind.key in _ADVICE:
                lines.append(f"  → {_ADVICE[kind.key]}")
    if report.losses:
        lines += ["", "a loss was reported:", f"  → {loss_hint(report.journal, report.losses)}"]
    return "\n".join([*lines, "", _verdict(report)])


def _not_compared(report: Report) -> str:
    """Return a suffix that lists the events that were not compared; empty if all were."""
    parts = [f"{count:,} {kind.label}" for kind, count in report.not_compared.items()]
    if report.buckets > 1:
        parts.append(f"{report.buckets - 1} of {report.buckets} sample buckets")
    elif not report.buckets:
        parts.append("older events")
    if report.keys_only:
        parts.append("payloads, types and times")
    parts += describe_losses(report.losses)
    return f"; not compared: {', '.join(parts)}" if parts else ""


def _verdict(report: Report) -> str:
    records = count_of(report.compared, "record that was", "records that were")
    if not report.clean:
        verdict = "journal and topics differ"
    elif report.result == "nothing_compared":
        verdict = _NOTHING_COMPARED
    elif report.complete:
        verdict = "journal and topics agree"
    elif report.keys_only:
        verdict = "no difference in keys and order"
    elif report.losses or any(map(report.count, _MAY_BE_LOST)):
        verdict = f"no difference in the {records} compared"
    else:
        verdict = f"journal and topics agree in the {records} compared"
    return verdict + _not_compared(report)


def json_lines(found: Round) -> Iterator[str]:
    """Yield a JSON object for each new difference, then a summary. The keys are public."""
    report, time_ = found.report, datetime.now(UTC).isoformat(timespec="milliseconds")
    shared = {"time": time_, "journal": report.journal}
    for kind in _DIFFERENCES:
        for example in report.examples(kind):
            yield _json({**shared, "difference": kind.key, **asdict(example)})
    counts = {kind.key: report.count(kind) for kind in _DIFFERENCES}
    scope = {"share": found.bucket + 1, "shares": found.buckets} if found.buckets else {}
    totals = {"rows": report.rows, "records": report.records}
    yield _json(
        {
            **shared,
            "round": found.number,
            "result": report.result,
            **scope,
            **totals,
            **counts,
            "coverage": report.coverage(),
        }
    )


def text_lines(found: Round) -> Iterator[str]:
    """Yield a round's differences and summary as text."""
    report = found.report
    for kind in _DIFFERENCES:
        shown = report.examples(kind)
        yield from (f"{kind.label}: {example}" for example in shown)
        if more := report.count(kind) - len(shown):
            yield f"{kind.label}: {more:,} more"
        if shown:
            yield f"  → {_ADVICE[kind.key]}"
    bucket = f", bucket {found.bucket + 1} of {found.buckets}" if found.buckets > 1 else ""
    scope = f"{count_of(report.rows, 'row')}, {count_of(report.records, 'record')}{bucket}"
    verdict = "no difference" if report.clean else "journal and topics differ"
    if report.result == "nothing_compared":
        verdict += f", but {_NOTHING_COMPARED}"
    verdict += _not_compared(report)
    yield f"{datetime.now():%H:%M:%S} round {found.number}: {scope}: {verdict}"


def _json(found: dict[str, object]) -> str:
    return json.dumps(found, ensure_ascii=False)
