"""`bridge check --watch`: a shadow run of a finished configuration."""

from collections.abc import Iterator
from typing import Final

from bridge.admin.check_result import CheckResult
from bridge.admin.context import JournalContext
from bridge.adopt.configured import can_be_compared, surveyed_table
from bridge.adopt.discover.database import DatabaseSurvey
from bridge.adopt.learning.topic_survey import TopicSurvey
from bridge.adopt.shadow.comparison import ShadowReport
from bridge.adopt.shadow.feed import open_feed
from bridge.adopt.shadow.run import ShadowRun, WatchProgress
from bridge.errors import SetupError
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.factory import literal_tags

__all__ = ["check_in_shadow"]

_DIFFERS: Final = (
    "correct the configuration; `bridge discover --watch` proposes one. A row without a record "
    "was lost by the poller, or left out on purpose: then exclude its tag in `topics`"
)
_NOTHING: Final = (
    "watch for longer, while the application writes and the poller runs; and check that `topics` "
    "names the poller's topics"
)


def check_in_shadow(
    context: JournalContext, seconds: float, progress: WatchProgress
) -> Iterator[CheckResult]:
    """Yield the counts, and an error for each kind of difference. Raises `BridgeError`."""
    about, report = f"journal {context.name}", _watch(context, seconds, progress)
    if report.limit:
        yield CheckResult("note", about, report.limit)
    if report.has_differences:
        lines = (report.counts, *report.details())
        yield from (CheckResult("error", about, line) for line in lines[:-1])
        yield CheckResult("error", about, lines[-1], _DIFFERS)
    elif report.reproduced:
        yield CheckResult("ok", about, report.counts)
    else:
        yield CheckResult("error", about, f"nothing was compared: {report.counts}", _NOTHING)


def _watch(context: JournalContext, seconds: float, progress: WatchProgress) -> ShadowReport:
    config, name, journal = context.config, context.name, context.journal
    if not can_be_compared(config, name):
        raise SetupError(
            f"journal {name}: --watch needs one outbox table, and the format raw or json",
            "leave out --watch, or name another journal with --journal",
            code="unsupported",
        )
    database = DatabaseSurvey(journal.connection_url)
    if (table := surveyed_table(database, journal)) is None:
        raise SetupError(
            f"journal {name}: this role sees no table {journal.table} with the configured columns",
            "run `bridge check --connect`, which names what is missing",
            code="journal-unfit",
        )
    with TopicSurvey(context.brokers.settings) as topics:
        topics.note_ends()
        with open_feed(database, table, journal.effective_layout) as feed:
            known = context.names.of_tags(literal_tags(config, name))
            run = ShadowRun(config, name, table, feed, topics, known)
            return run.run(Deadline(seconds), progress)
