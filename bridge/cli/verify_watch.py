"""The rounds of ``bridge verify --watch``, and what they print."""

import json
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import click

from bridge.cli.signals import StopRequest
from bridge.cli.state import CliState
from bridge.cli.verify_report import ADVICE, VerifyProgress, not_compared_text
from bridge.errors import UnavailableError

if TYPE_CHECKING:
    from bridge.ops.verify.report import FindingKind
    from bridge.ops.verify.watch import Round, VerifyWatcher

__all__ = ["json_lines", "text_lines", "watch_journal"]


def watch_journal(
    state: CliState,
    journal: str | None,
    sample: float,
    interval_s: float,
    *,
    as_json: bool,
    keys_only: bool = False,
) -> bool:
    """Compare until stopped by SIGTERM or SIGINT; whether there was no difference.

    Args:
        as_json: print JSON lines on a terminal, too.
    """
    stop = StopRequest()
    stop.listen()
    from bridge.ops.verify.watch import VerifyWatcher  # noqa: PLC0415 - slow

    lines = json_lines if as_json or not sys.stdout.isatty() else text_lines
    clean = True
    with VerifyProgress() as view:
        try:
            stop.on_stop(_interrupt)
            name = state.journal(journal)
            with VerifyWatcher(state.config, name, sample, view.step, keys_only=keys_only) as watch:
                for found in _rounds(watch, interval_s, stop):
                    clean = clean and found.report.clean
                    view.clear()
                    click.echo("\n".join(lines(found)))
        except KeyboardInterrupt:
            pass  # the way it is meant to end
    return clean


def _interrupt() -> None:
    raise KeyboardInterrupt  # wherever it is: a round may take minutes


def _rounds(watch: "VerifyWatcher", interval_s: float, stop: StopRequest) -> Iterator["Round"]:
    """Rounds until the stop. Servers have to be there for the first; later they may be away."""
    import structlog  # noqa: PLC0415 - slow

    log = structlog.get_logger("bridge.verify")
    yield watch.round()
    while not stop.asked:  # its interrupt may strike a finalizer, which swallows it
        time.sleep(interval_s)
        try:
            yield watch.round()
        except UnavailableError as error:
            log.warning("not compared, trying again", error=str(error), after_s=interval_s)


def json_lines(found: "Round") -> Iterator[str]:
    """One object for each new difference, then one for the round; a public contract."""
    report, time_ = found.report, datetime.now(UTC).isoformat(timespec="milliseconds")
    shared = {"time": time_, "journal": report.journal}
    for kind in _faults():
        for example in report.examples(kind):
            yield _json({**shared, "difference": kind.key, **asdict(example)})
    counts = {kind.key: report.count(kind) for kind in _faults()}
    looked_at = {"share": found.share + 1, "shares": found.shares} if found.shares else {}
    totals = {"rows": report.rows, "records": report.records}
    yield _json(
        {
            **shared,
            "round": found.number,
            **looked_at,
            **totals,
            **counts,
            "coverage": report.coverage(),
        }
    )


def text_lines(found: "Round") -> Iterator[str]:
    """The same for people."""
    report = found.report
    for kind in _faults():
        shown = report.examples(kind)
        yield from (f"{kind.label}: {example}" for example in shown)
        if more := report.count(kind) - len(shown):
            yield f"{kind.label}: {more:,} more"
        if shown:
            yield f"  → {ADVICE[kind.key]}"
    share = f", share {found.share + 1} of {found.shares}" if found.shares > 1 else ""
    looked_at = f"{report.rows:,} rows, {report.records:,} records{share}"
    verdict = "no difference" if report.clean else "journal and topics differ"
    verdict += not_compared_text(report)
    yield f"{datetime.now():%H:%M:%S} round {found.number}: {looked_at}: {verdict}"


def _faults() -> list["FindingKind"]:
    from bridge.ops.verify.report import FindingKind  # noqa: PLC0415 - slow, as all of its package

    return [kind for kind in FindingKind if kind.fault]


def _json(found: dict[str, object]) -> str:
    return json.dumps(found, ensure_ascii=False)
