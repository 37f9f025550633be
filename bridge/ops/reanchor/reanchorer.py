"""Re-anchor a journal: compare it with its topics, and publish what they lack."""

from collections.abc import Sequence
from functools import partial
from typing import TextIO

from bridge.config import Config
from bridge.core.model.sharding import Shard
from bridge.core.relay.reanchoring import require_reanchoring
from bridge.envelope.parked_codec import encode_lost, lost_key
from bridge.envelope.records import OutboundRecord
from bridge.errors import OperatorError
from bridge.ops.reanchor.diff import TopicDiff
from bridge.ops.reanchor.report import Difference, DiffReport, IfUnknown
from bridge.ops.reanchor.reset import CursorReset

__all__ = ["Reanchorer"]


class Reanchorer(CursorReset):
    """Compares a journal with its topics, publishes the missing events and rewrites the cursors.

    Args:
        by_number: match events by sequence number alone, ignoring their content.
        report: receives each difference as a line of JSON.
        if_unknown: the decision for events whose records retention may have deleted.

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
        if_unknown: IfUnknown | None = None,
    ) -> None:
        super().__init__(config, journal)
        self._by_number = by_number
        self._if_unknown = if_unknown
        self._comparison = self._compare(report)

    @property
    def findings(self) -> DiffReport:
        """The differences between the journal and its topics."""
        return self._comparison.findings

    def require_decided(self) -> None:
        """Raise `OperatorError` if retention hides whether some events were published."""
        if self._if_unknown is None and (count := self.findings.count(Difference.UNKNOWN)):
            raise OperatorError(
                f"journal {self._journal}: {count} events have no record, but the topics' first "
                "records were deleted, so it is unknown whether they were published",
                "add `--if-unknown skip` if the relay had published them, or `--if-unknown "
                "publish`, which may duplicate them; `--dry-run --report FILE` lists them. After "
                "`pg_upgrade` or a planned failover, use --same-history",
                code="reanchor-refused",
            )

    def run(self) -> None:
        """Publish the missing events. Afterwards relays can start.

        Raises:
            FencedError: relays are running.
            BridgeError: a step failed; running it again resumes there.
        """
        self.require_decided()
        self._begin(self._comparison.notes)
        if not self._comparison.is_current():  # a relay outside the group wrote; it is now fenced
            self.close()
            self._comparison = self._compare()
            self.require_decided()
        for shard in range(self._shards):
            if lost := self._lost_records(shard):
                self._commit(shard, partial(require_reanchoring, owner=self._owner), lost)
        self._publish(self._comparison.row_filter)
        self._finish({})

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
            cursors=self._cursors,
            if_unknown=self._if_unknown,
        )

    def _lost_records(self, shard: int) -> Sequence[OutboundRecord]:
        """Return the parked-topic records that list the events which the journal has lost."""
        return [
            self._parked_record(shard, lost_key(pid), encode_lost(numbers))
            for pid, numbers in self.findings.lost.items()
            if Shard.of(pid, self._shards) == shard
        ]
