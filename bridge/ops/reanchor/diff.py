"""A journal as it is now, compared with its topics."""

import time
from collections.abc import Callable, Iterator, Mapping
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
"""How often it is looked whether a journal that stalls can be read on."""


def all_rows(
    journal: JournalReader, position: Position, pause: Callable[[], None]
) -> Iterator[JournalRow]:
    """Everything behind a position, until the journal is drained.

    Args:
        pause: waits a moment, whenever rows wait for somebody else's transaction.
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
    """Everything that is in the topics, and what the journal says to it.

    Args:
        beginning: where the events begin that are meant for the topics.
        by_number: events of one number are the same, whatever they say.
        report: gets each difference as a line of JSON.

    Attributes:
        findings: the differences.
        sieve: lets through what the topics lack.

    Raises:
        BridgeError: database or brokers cannot be read.
        OperatorError: topics do not hold their first records any more, or the database may be from
            before the beginning.
    """

    def __init__(
        self,
        config: Config,
        journal: str,
        brokers: Brokers,
        beginning: StartPoint,
        *,
        by_number: bool,
        report: TextIO | None,
    ) -> None:
        self._config = config
        self._journal = journal
        self._brokers = brokers
        self._spans = self._whole_spans()
        _log.info("reading_topics", records=sum(end for _, end in self._spans.values()))
        records = read_records(brokers.settings, self._spans, contents=not by_number)
        self._index = TopicIndex(records)
        ledger = read_parked(config, journal, brokers.topics, brokers.settings)
        names = topic_names(config, journal)
        self.sieve = MissingRecordFilter(self._index, names, ledger, by_number=by_number)
        self.findings = DiffReport(report)
        try:
            self._read_from(beginning)
            self._find_lost()
        except BaseException:
            self.close()
            raise

    def is_current(self) -> bool:
        """Whether nothing was written to the topics since."""
        return self._whole_spans() == self._spans

    def close(self) -> None:
        """Remove what was spilled to disk."""
        self._index.close()

    def _whole_spans(self) -> OffsetRanges:
        """Of the topics' partitions; each has to hold all that was ever written to it."""
        names, topics = topic_names(self._config, self._journal), self._brokers.topics
        found = topics.facts(possible_tag_topics(topics, names, f"{self._config.app}--"))
        partitions: Mapping[str, int] = {name: facts.partitions for name, facts in found.items()}
        spans = read_offset_ranges(self._brokers.settings, partitions)
        for (topic, partition), (begin, _) in spans.items():
            if begin > 0:
                raise OperatorError(
                    f"{topic}[{partition}] begins at offset {begin}: its first records were "
                    "deleted, and nothing else tells which events were published",
                    "after `pg_upgrade` or a planned failover add --same-history; else delete the "
                    "journal's topics and begin anew",
                    code="reanchor-refused",
                )
        return spans

    def _read_from(self, beginning: StartPoint) -> None:
        try:
            self._read_journal(beginning.cursor)
        except OperatorError as e:
            if beginning.unproven:  # its numbers may not even reach that place
                raise beginning.refusal(e.what) from e
            raise
        if beginning.unproven and not self._index.agrees():
            raise beginning.refusal("none of its events behind that place is in the topics")

    def _read_journal(self, beginning: Cursor) -> None:
        _log.info("reading_journal")
        relay = self._config.relay
        limits = relay.page_limits
        journal = open_journal(self._config, self._journal, limits, claims=False)
        try:
            position = journal.attach(beginning).position
            for row in all_rows(journal, position, lambda: time.sleep(STALL_PAUSE_S)):
                lack = self.sieve.lack(row)
                if lack.topics and not self.sieve.waits(row):
                    self.findings.add_missing(row, lack)
        finally:
            journal.close()

    def _find_lost(self) -> None:
        names, after = topic_names(self._config, self._journal), None
        source = open_source(self._config, self._journal, None)
        try:
            while entities := self._index.unexplained(after):
                rows = (
                    (row.persistence_id, topic, row.sequence_nr)
                    for row in source.rows_of(entities)
                    for topic in names.of_tags(row.tags)
                )
                purged = source.purged(entities, with_rows=False)
                self._index.explain(rows, purged, source.kept_from(entities))
                after = entities[-1]
        finally:
            source.close()
        for record in self._index.lost():
            self.findings.add_lost(record)
