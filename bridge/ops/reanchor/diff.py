"""Compare a restored journal with its topics."""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from typing import TextIO

import structlog

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow
from bridge.errors import OperatorError
from bridge.journals.ports.journal import JournalReader
from bridge.journals.registry import open_journal
from bridge.kafka.admin.topic_identity import possible_tag_topics
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.factory import read_parked, topic_names
from bridge.ops.reanchor.filter import MissingRecordFilter
from bridge.ops.reanchor.report import DiffReport
from bridge.ops.reanchor.start_point import StartPoint
from bridge.ops.reanchor.topic_index import TopicIndex
from bridge.ops.verify.sources import open_source
from bridge.ops.verify.topics import OffsetRanges, read_offset_ranges, read_records

__all__ = ["TopicDiff", "all_rows"]

_log = structlog.get_logger("bridge.relay")

STALL_PAUSE_S = 0.1
"""Poll interval while the journal is stalled."""


def all_rows(
    journal: JournalReader, position: Position, pause: Callable[[], None]
) -> Iterator[JournalRow]:
    """Yield all rows after `position`, until the journal is drained.

    Args:
        pause: called whenever rows wait for another session's transaction.
    """
    stalled: str | None = None
    while True:
        page = journal.read(position, settle=False)
        yield from page.rows
        if page.drained:
            return
        position = page.end
        if page.stalled is not None:
            if stalled is None:
                _log.error("journal_stalled", why=page.stalled)
            pause()
        stalled = page.stalled


class TopicDiff:
    """Indexes all records of the topics and compares the journal with them.

    Args:
        start: the position from which events belong in the topics.
        by_number: match events by sequence number alone, ignoring their content.
        report: receives each difference as a line of JSON.

    Attributes:
        findings: the differences.
        row_filter: passes the records that the topics lack.

    Raises:
        BridgeError: the database or the brokers cannot be read.
        OperatorError: a topic has lost its first records, or the database may predate `start`.
    """

    def __init__(
        self,
        config: Config,
        journal: str,
        brokers: Brokers,
        start: StartPoint,
        *,
        by_number: bool,
        report: TextIO | None,
    ) -> None:
        self._config = config
        self._journal = journal
        self._brokers = brokers
        self._spans = self._complete_ranges()
        _log.info("reading_topics", records=sum(end for _, end in self._spans.values()))
        records = read_records(brokers.settings, self._spans, contents=not by_number)
        self._index = TopicIndex(records)
        ledger = read_parked(config, journal, brokers.topics, brokers.settings)
        names = topic_names(config, journal)
        self.row_filter = MissingRecordFilter(self._index, names, ledger, by_number=by_number)
        self.findings = DiffReport(report)
        try:
            self._read_from(start)
            self._find_lost()
        except BaseException:
            self.close()
            raise

    def is_current(self) -> bool:
        """Return whether nothing was written to the topics since the comparison."""
        return self._complete_ranges() == self._spans

    def close(self) -> None:
        """Delete the temporary index."""
        self._index.close()

    def _complete_ranges(self) -> OffsetRanges:
        """Return the offset range of each partition, and require that it starts at offset 0."""
        names, topics = topic_names(self._config, self._journal), self._brokers.topics
        found = topics.facts(possible_tag_topics(topics, names, f"{self._config.app}--"))
        partitions: Mapping[str, int] = {name: facts.partitions for name, facts in found.items()}
        spans = read_offset_ranges(self._brokers.settings, partitions)
        for (topic, partition), (begin, _) in spans.items():
            if begin > 0:
                raise OperatorError(
                    f"{topic}[{partition}] begins at offset {begin}: its first records were "
                    "deleted, so it is unknown which events were published",
                    "after `pg_upgrade` or a planned failover add --same-history; else delete the "
                    "journal's topics and publish it again",
                    code="reanchor-refused",
                )
        return spans

    def _read_from(self, start: StartPoint) -> None:
        try:
            self._read_journal(start.cursor)
        except OperatorError as e:
            if start.unproven:  # its ids may not even reach the start position
                raise start.refusal(e.what) from e
            raise
        if start.unproven and not self._index.agrees():
            raise start.refusal("none of its events after that position is in the topics")

    def _read_journal(self, start: Cursor) -> None:
        _log.info("reading_journal")
        relay = self._config.relay
        limits = relay.page_limits
        journal = open_journal(self._config, self._journal, limits, writes_checkpoint=False)
        with closing(journal):
            position = journal.attach(start).position
            for row in all_rows(journal, position, lambda: time.sleep(STALL_PAUSE_S)):
                missing = self.row_filter.missing(row)
                if missing.topics and not self.row_filter.is_parked(row):
                    self.findings.add_missing(row, missing)

    def _find_lost(self) -> None:
        names, after = topic_names(self._config, self._journal), None
        with closing(open_source(self._config, self._journal, None)) as source:
            while entities := self._index.unexplained(after):
                rows = (
                    (row.persistence_id, topic, row.sequence_nr)
                    for row in source.rows_of(entities)
                    for topic in names.of_tags(row.tags)
                )
                purged = source.purged(entities, with_rows=False)
                self._index.explain(rows, purged, source.kept_from(entities))
                after = entities[-1]
        for record in self._index.lost():
            self.findings.add_lost(record)
