"""Follow a table and its poller's topics for some time. It writes to neither."""

from collections.abc import Callable, Collection, Sequence
from typing import Final

from bridge.adopt.discover.tables import SampledRow, TableFacts
from bridge.adopt.learning.topic_survey import TopicSurvey
from bridge.adopt.shadow.comparison import ShadowComparison, ShadowReport
from bridge.adopt.shadow.feed import RowFeed
from bridge.config import Config
from bridge.core.plurals import count_of
from bridge.kafka.client.deadline import Deadline
from bridge.retry import attempts

__all__ = ["ShadowRun", "WatchProgress", "first_rows"]

type WatchProgress = Callable[[str], None]
"""Gets the state of the run in a line, about once in a second."""

_PAUSE_S: Final = 1.0
_SHORT_PAUSE_S: Final = 0.05
_GRACE_S: Final = 15.0
"""At the end, the poller gets this long to send the last rows."""

_ENOUGH_ROWS: Final = 1_000


def first_rows(feed: RowFeed, deadline: Deadline, progress: WatchProgress) -> list[SampledRow]:
    """Collect enough rows to learn from. Without a log, only quick reads see a short-lived one."""
    rows: list[SampledRow] = []
    for _ in attempts(deadline, _SHORT_PAUSE_S if feed.limit else _PAUSE_S):
        rows += feed.new_rows()
        progress(f"after {deadline.elapsed_s:.0f} s, {count_of(len(rows), 'new row')}")
        if len(rows) >= _ENOUGH_ROWS:
            break
    return rows


class ShadowRun:
    """Compares a configuration's records with the poller's. Its methods raise `BridgeError`.

    Args:
        topics: has noted their ends before the feed was opened, or a row may lack its record.
        known: the poller's topics. Those to which the configuration sends a row are read too.
    """

    def __init__(
        self,
        config: Config,
        journal: str,
        table: TableFacts,
        feed: RowFeed,
        topics: TopicSurvey,
        known: Collection[str] = (),
    ) -> None:
        self._feed = feed
        self._topics = topics
        self._followed = set(known)
        self._comparison = ShadowComparison(config, journal, table, topics.partitions)
        # A read of the table shows a row in any state, and the log as it was inserted.
        self._mark = None if feed.limit else config.journals[journal].effective_layout.sent

    def run(
        self, deadline: Deadline, progress: WatchProgress, earlier: Sequence[SampledRow] = ()
    ) -> ShadowReport:
        """Compare the `earlier` rows of the feed, and those that follow until the deadline."""
        comparison = self._comparison
        self._add(earlier)
        for _ in attempts(deadline, _PAUSE_S):
            # A row is committed before its record is sent, so this order finds each record's row.
            while True:
                records, has_more = self._topics.new_records(self._followed)
                self._add(rows := self._feed.new_rows())
                comparison.add_records(records)
                progress(f"after {deadline.elapsed_s:.0f} s, {comparison.report.counts}")
                if deadline.expired or not (has_more or len(rows) >= _ENOUGH_ROWS):
                    break
        self._await_last_records()
        report = comparison.finish()
        report.limit = self._feed.limit
        return report

    def _add(self, rows: Sequence[SampledRow]) -> None:
        if mark := self._mark:
            rows = [row for row in rows if not mark.matches(row[mark.column])]
        self._followed |= self._comparison.topics_of(rows)
        if not self._followed <= self._topics.partitions.keys():  # the poller may have created it
            self._topics.list_topics()
        self._comparison.add_rows(rows)

    def _await_last_records(self) -> None:
        """The records of later rows arrive meanwhile, and are not counted."""
        comparison, report = self._comparison, self._comparison.report
        comparison.add_records(())
        without_row = report.without_row
        for _ in attempts(_GRACE_S, _PAUSE_S):
            if comparison.is_settled:
                break
            self._add(())
            comparison.add_records(self._topics.new_records(self._followed)[0])
        comparison.add_records(())
        report.records -= report.without_row - without_row
        report.without_row = without_row
