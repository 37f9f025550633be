"""Detect that a first start would repeat the rows of a poller that marks none.

``columns.sent: false`` fits a poller that deletes its rows, and also one that keeps its last id.
The second leaves its sent rows in the table, so it needs `bridge cut-over` before the first relay.
Either may also have run after `bridge init`, and have sent rows that the log or the trigger holds.
"""

import time
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from typing import Final

from bridge.config import Config
from bridge.core.model.rows import JournalRow
from bridge.errors import OperatorError
from bridge.journals.ports.outbox_table import OutboxTable
from bridge.journals.registry import open_installer, open_journal
from bridge.kafka.canonical_content import CanonicalContent
from bridge.kafka.consume.ranges import LogRecord
from bridge.kafka.factory import topic_names
from bridge.kafka.record_formats import formatter_of
from bridge.logs import get_logger
from bridge.records.encoder import RowEncoder
from bridge.records.topic_facts import unlimited_topic

__all__ = ["UnmarkedPoller", "first_events"]

_log = get_logger("bridge.relay")

_SCAN_S: Final = 15.0
"""Time limit for reading the table: a large backlog must not keep its relay from starting."""

_MIN_VALUES: Final = 10
"""Fewer equal values may be chance, or the last batch of a poller that deletes its rows."""

_CUT_OVER: Final = "if the poller keeps its last id or time, run `bridge cut-over` first"


class UnmarkedPoller:
    """The values of the last records that other producers have written to a journal's topics."""

    def __init__(self, config: Config, journal: str) -> None:
        self._config = config
        self._name = journal
        keys = config.journals[journal]
        self._has_backfill = keys.start != "now"
        # Avro would need the schema registry, and a pattern of tables has no cut-over.
        can_compare = not (config.records_of(journal).uses_registry or keys.has_many_tables)
        self._applies = (
            keys.replaces_poller_without_mark and can_compare and not keys.message_prefix
        )
        self._content = CanonicalContent(config, journal)
        self._values: set[int] = set()

    def add(self, record: LogRecord) -> None:
        """Remember another producer's record, unless that is a relay; see `OtherRelays`."""
        if self._applies and record.value is not None and "ce_tags" not in record.headers:
            self._values.add(hash((record.topic, self._content.value(record.value))))

    def require_unsent_rows(self, table: OutboxTable) -> None:
        """Raise `OperatorError` if the table has the rows of half of those records."""
        needed = max(_MIN_VALUES, len(self._values) // 2)
        if len(self._values) < needed or not self._has_backfill:
            return
        deadline = time.monotonic() + _SCAN_S
        found: set[int] = set()
        for rows in table.events(self._config.relay.page_limits.event, marked=False):
            found |= self._values.intersection(self._values_of(rows))
            if len(found) >= needed:
                raise OperatorError(
                    f"journal {self._name}: the table still has rows that the poller has sent, and "
                    "the relay would publish them again",
                    f"{_CUT_OVER}. If it marks them, name that column in `columns.sent`",
                    code="take-over-refused",
                )
            if time.monotonic() > deadline:
                what = f"journal {self._name}: too many rows wait to compare them with the topics"
                _log.warning("rows_may_repeat", what=what, hint=_CUT_OVER)
                return

    def has_sent_events(self) -> bool:
        """Return whether one of those records has an event that a first cursor would publish."""
        if not self._values:
            return False
        # The backfill lacks the contents of the rows that were deleted since.
        if open_installer(self._config, self._name).deleted_from_backfill(0):
            return True
        with closing(first_events(self._config, self._name)) as pages:
            return any(not self._values.isdisjoint(self._values_of(rows)) for rows in pages)

    def _values_of(self, rows: Sequence[JournalRow]) -> Iterator[int]:
        source = self._config.source_of(self._name)
        formatter = formatter_of(self._config, self._name, source)
        names = topic_names(self._config, self._name)
        encoder = RowEncoder(names, source, event_times=False, formatter=formatter)
        topics = {name: unlimited_topic(name) for name in encoder.topics_of(rows)}
        for encoded in encoder.encode(rows, topics, 0):
            for record in encoded.records:
                yield hash((record.topic, self._content.value(record.value)))


def first_events(config: Config, journal: str) -> Generator[Sequence[JournalRow]]:
    """Yield pages of the events that a first cursor would publish, for a limited time."""
    deadline = time.monotonic() + _SCAN_S
    limits = config.relay.page_limits
    with closing(open_journal(config, journal, limits, writes_checkpoint=False)) as reader:
        position = reader.attach(None).position
        while time.monotonic() < deadline:
            page = reader.read(position, settle=True)
            yield page.rows
            if page.drained or page.stalled is not None:
                return
            position = page.end
