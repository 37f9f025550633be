"""Execute the re-anchoring steps that `bridge.core.relay.reanchoring` defines."""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import TextIO

import structlog

from bridge.config import Config
from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.sharding import Shard
from bridge.core.relay.reanchoring import begin_reanchoring, finish_reanchoring, require_reanchoring
from bridge.envelope.parked_codec import encode_lost, lost_key
from bridge.envelope.records import OutboundRecord
from bridge.envelope.routing import require_same_routing
from bridge.journals.ports.journal import JournalReader, PageLimits
from bridge.journals.registry import open_journal
from bridge.kafka.admin.topics import parked_topic_name
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import routing_of
from bridge.ops.cursors.fenced_commit import CursorUpdate, commit_fenced
from bridge.ops.cursors.show import read_cursors
from bridge.ops.reanchor.diff import TopicDiff
from bridge.ops.reanchor.report import DiffReport
from bridge.ops.reanchor.start_point import find_start_point
from bridge.relay.factory import process_name, require_no_running_relays
from bridge.relay.shard.internal_topics import ensure_internal_topics
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard_factory import KafkaShardFactory, ReshardingStep

__all__ = ["Reanchorer"]

_log = structlog.get_logger("bridge.relay")

_NOW = 0
"""The Kafka client replaces timestamp 0 with the current time."""


class Reanchorer:
    """Compares a journal with its topics, publishes the missing events and rewrites the cursors.

    Args:
        by_number: match events by sequence number alone, ignoring their content.
        report: receives each difference as a line of JSON.

    Raises:
        FencedError: relays are running.
        OperatorError: it cannot be determined which events belong in the topics.
        BridgeError: the database or the brokers cannot be read.
    """

    def __init__(
        self,
        config: Config,
        journal: str,
        *,
        by_number: bool = False,
        report: TextIO | None = None,
    ) -> None:
        self._config = config
        self._journal = journal
        self._brokers = brokers_of(config)
        self._owner = process_name()
        self._by_number = by_number
        require_no_running_relays(config, journal, self._brokers)
        cursors = [one.cursor for one in read_cursors(config, journal, self._brokers.topics)]
        for cursor in cursors:
            require_same_routing(cursor, routing_of(config, journal))
        self._start = find_start_point(config, journal, cursors, self._brokers.topics, self._owner)
        self._start_cursor = self._start.cursor
        self._comparison = self._compare(report)

    @property
    def findings(self) -> DiffReport:
        """The differences between the journal and its topics."""
        return self._comparison.findings

    def run(self) -> None:
        """Publish the missing events. Afterwards relays can start.

        Raises:
            FencedError: relays are running.
            BridgeError: a step failed; running it again resumes there.
        """
        config, journal, shards = self._config, self._journal, self._start_cursor.shards
        require_no_running_relays(config, journal, self._brokers)
        ensure_internal_topics(self._brokers.topics, config.app, journal, shards)
        for shard in range(shards):
            self._commit(shard, self._mark(shard))
        self._reset_purge_checkpoint()
        if not self._comparison.is_current():  # a relay outside the group wrote; it is now fenced
            self.close()
            self._comparison = self._compare()
        for shard in range(shards):
            if lost := self._lost_records(shard):
                self._commit(shard, partial(require_reanchoring, owner=self._owner), lost)
        self._publish(shards)
        for shard in range(shards):
            self._commit(shard, partial(finish_reanchoring, owner=self._owner))

    def close(self) -> None:
        """Delete the temporary index."""
        self._comparison.close()

    def _compare(self, report: TextIO | None = None) -> TopicDiff:
        return TopicDiff(
            self._config,
            self._journal,
            self._brokers,
            self._start,
            by_number=self._by_number,
            report=report,
        )

    def _mark(self, shard: int) -> CursorUpdate:
        position, identity = self._start_cursor.position, self._fresh_identity(shard)
        initial = replace(self._start_cursor, shard=shard, rows=0)
        ids = self._start.topic_ids
        return lambda found: begin_reanchoring(
            found or initial, position, identity, self._owner, ids
        )

    def _fresh_identity(self, shard: int) -> JournalIdentity:
        """Return the identity with a new witness, which older copies of the database lack."""
        with closing(self._open(shard, writes_checkpoint=False)) as journal:
            return journal.renew_witness(journal.attach(self._start_cursor).identity)

    def _reset_purge_checkpoint(self) -> None:
        """Reset the outbox's purge checkpoint. Call it once no cursor needs purged rows."""
        with closing(self._open(writes_checkpoint=True)) as journal:
            journal.attach(None)

    def _open(self, shard: int = 0, *, writes_checkpoint: bool) -> JournalReader:
        return open_journal(
            self._config,
            self._journal,
            PageLimits(1, 1),
            shard,
            writes_checkpoint=writes_checkpoint,
        )

    def _lost_records(self, shard: int) -> Sequence[OutboundRecord]:
        """Return the parked-topic records that list the events which the journal has lost."""
        topic, shards = (
            parked_topic_name(self._config.app, self._journal),
            self._start_cursor.shards,
        )
        return [
            OutboundRecord(topic, shard, lost_key(pid), encode_lost(numbers), _NOW, [])
            for pid, numbers in self.findings.lost.items()
            if Shard.of(pid, shards) == shard
        ]

    def _publish(self, shards: int) -> None:
        change = self._start_cursor.resharding
        if change is None:
            raise ValueError("the start cursor must be marked as re-anchoring")
        factory = KafkaShardFactory(
            self._config,
            self._journal,
            self._owner,
            self._brokers,
            shards,
            ThreadRuntime(),
            until_caught_up=True,
            step=ReshardingStep(change, row_filter=self._comparison.row_filter),
        )
        factory.prepare()
        for shard in range(shards):
            driver = factory.driver(shard)
            driver.run()
            _log.info("reanchored", shard=shard, published=driver.rows)

    def _commit(
        self, shard: int, change: CursorUpdate, records: Sequence[OutboundRecord] = ()
    ) -> None:
        commit_fenced(self._config, self._journal, shard, self._brokers, change, records)
