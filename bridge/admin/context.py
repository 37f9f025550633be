"""One journal as the commands see it: its configuration, its database and its state in Kafka."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property

from bridge.config import Config, Journal
from bridge.errors import SetupError
from bridge.journals.ports.findings import Finding, Outdated, refuse
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader, PageLimits
from bridge.journals.registry import open_health, open_installer, open_journal
from bridge.kafka.admin.log_ranges import read_offset_ranges
from bridge.kafka.admin.topics import KafkaTopics, cursor_topic_name, dead_letter_topic_name
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.kafka.factory import (
    cursor_store,
    cut_over_of,
    kafka_settings,
    kafka_topics,
    read_parked,
    topic_names,
)
from bridge.kafka.record_formats import formatter_of
from bridge.kafka.schema_registry.schema_ids import SchemaIds
from bridge.kafka.state.cursors import CommittedCursor, KafkaCursorStore
from bridge.records.cut_over import CutOver
from bridge.records.encoder import RowEncoder
from bridge.records.parked_codec import ParkedLedger
from bridge.records.topic_names import TopicNames
from bridge.relay.factory import require_no_running_relays

__all__ = ["JournalContext"]


class JournalContext:
    """What a command creates first, and hands to its parts. It connects only when it is asked.

    Nothing that it reads from a server is cached. Such reads raise `BridgeError`.

    Args:
        brokers: by default the configured ones.
        needs_old_rows: see `open_journal`.
    """

    def __init__(
        self,
        config: Config,
        name: str,
        brokers: Brokers | None = None,
        *,
        needs_old_rows: bool = True,
    ) -> None:
        self.config = config
        self.name = name
        self._brokers = brokers
        self._needs_old_rows = needs_old_rows

    @property
    def journal(self) -> Journal:
        """The journal's section of the configuration."""
        return self.config.journals[self.name]

    @property
    def source(self) -> bytes:
        """The header ``ce_source`` of the journal's records."""
        return self.config.source_of(self.name).encode()

    @property
    def dead_letter_topic(self) -> str:
        return dead_letter_topic_name(self.config.app, self.name)

    @cached_property
    def names(self) -> TopicNames:
        """The mapping from tags to topics."""
        return topic_names(self.config, self.name)

    @cached_property
    def brokers(self) -> Brokers:
        return self._brokers or Brokers(kafka_settings(self.config), kafka_topics(self.config))

    @property
    def topics(self) -> KafkaTopics:
        return self.brokers.topics

    def cursor_store(self, shard: int) -> KafkaCursorStore:
        return cursor_store(self.config, self.name, shard, self.brokers.settings)

    def cursors(self) -> list[CommittedCursor]:
        """Return the last committed cursor of each shard that has one.

        Raises:
            OperatorError: a cursor was deleted or cannot be decoded.
        """
        topic = cursor_topic_name(self.config.app, self.name)
        shards = range(self.topics.partition_count(topic))
        found = [self.cursor_store(shard).latest_record() for shard in shards]
        return [stored for stored in found if stored is not None and stored.cursor.in_use]

    def ledger(self) -> ParkedLedger:
        """Read the parked topic of all shards; empty if it does not exist yet."""
        return read_parked(self.config, self.name, self.topics, self.brokers.settings)

    def cut_over(self, notes: Mapping[str, bytes]) -> CutOver | None:
        """Return the cut-over in a ledger's notes; see `cut_over_of`."""
        return cut_over_of(self.config, self.name, notes)

    def offset_ranges(self, partitions: Mapping[str, int]) -> OffsetRanges:
        """Return the offset range of each partition, given the partition count of each topic."""
        return read_offset_ranges(self.brokers.settings, partitions)

    def whole_topics(self, names: Iterable[str]) -> OffsetRanges:
        """Return the offset range of each partition of those of the topics that exist."""
        found = self.topics.facts(names)
        return self.offset_ranges({name: facts.partitions for name, facts in found.items()})

    def require_no_running_relays(self) -> None:
        """Wait until the relay group is empty, or raise `FencedError`."""
        require_no_running_relays(self.config, self.name, self.brokers)

    def encoder(
        self,
        schema_ids: SchemaIds | None,
        *,
        names: TopicNames | None = None,
        late: bool = False,
        event_times: bool = False,
    ) -> RowEncoder:
        """Return an encoder of the relay's records.

        Args:
            names, late: see `RowEncoder`.
            event_times: obey `records.timestamp`, although a topic may refuse old rows for it.
        """
        source = self.config.source_of(self.name)
        return RowEncoder(
            names or self.names,
            source,
            late=late,
            limits=self.config.relay.page_limits.event,
            event_times=event_times and self.config.records_of(self.name).event_times,
            formatter=formatter_of(self.config, self.name, source, schema_ids),
        )

    def open_installer(self) -> Installer:
        return open_installer(self.config, self.name)

    def require_current_format(self) -> None:
        """Raise `SetupError` if `bridge init` has yet to migrate the trigger and its tables."""
        if self.journal.install is None:
            return
        findings: Sequence[Finding] = ()
        with suppress(SetupError):  # the caller's own queries report what they lack
            findings = self.open_installer().inspect().findings
        refuse(found for found in findings if isinstance(found, Outdated))

    def open_health(self, heads: HeadsView | None = None) -> JournalHealth:
        return open_health(self.config, self.name, heads)

    def open_reader(self) -> JournalReader:
        """Return a reader of all entities that leaves the relay's checkpoint alone."""
        limits = self.config.relay.page_limits
        return open_journal(self.config, self.name, limits, writes_checkpoint=False)

    def open_probe(self, shard: int = 0, *, writes_checkpoint: bool = False) -> JournalReader:
        """Return a shard's reader with pages of one row, to try a cursor; see `open_journal`."""
        return open_journal(
            self.config,
            self.name,
            PageLimits(1, 1),
            shard,
            writes_checkpoint=writes_checkpoint,
            needs_old_rows=self._needs_old_rows,
        )
