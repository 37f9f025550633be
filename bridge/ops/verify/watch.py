"""`bridge verify --watch`: keep comparing new events and a rotating sample of older ones.

Each round checks everything that is new (:mod:`bridge.ops.verify.incremental`). It then compares
the whole history of the suspicious entities and of one sample bucket. So the next round finds a
difference in new events. Any other difference, such as a row that bypassed the triggers, is found
within one rotation of the buckets.
"""

import random
from dataclasses import dataclass
from typing import Self

from bridge.admin.context import JournalContext
from bridge.admin.losses import known_losses
from bridge.admin.progress import ProgressCallback, no_progress
from bridge.config import Config
from bridge.journals.registry import purged_keys
from bridge.kafka.client.brokers import brokers_of
from bridge.ops.verify.incremental import Candidates, IncrementalCheck
from bridge.reconcile.verification.captured_offsets import capture_offsets
from bridge.reconcile.verification.report import Report, ReportedFindings
from bridge.reconcile.verification.run import compare
from bridge.reconcile.verification.selection import bucket_count

__all__ = ["Round", "VerifyWatcher"]


@dataclass(frozen=True, slots=True)
class Round:
    """The result of one round.

    Attributes:
        number: counted from 1.
        bucket, buckets: the sample bucket that was compared, from 0, and their number (0: none).
        report: the differences that no earlier round has reported.
    """

    number: int
    bucket: int
    buckets: int
    report: Report


class VerifyWatcher:
    """Compares one journal with its topics, round after round.

    Args:
        sample: the fraction of entities whose whole history each round compares: from 0 (only new
            events) to 1 (everything).
        keys_only: do not compare payloads, types and times.
    """

    def __init__(
        self,
        config: Config,
        journal: str,
        sample: float,
        progress: ProgressCallback = no_progress,
        *,
        keys_only: bool = False,
    ) -> None:
        self._keys_only = keys_only
        self._context = JournalContext(config, journal, brokers_of(config))
        # Without numbers in the table, nothing less than a full comparison finds a row's record.
        self._sample = 1.0 if self._context.journal.is_outbox_from_log else sample
        self._progress = progress
        self._incremental = IncrementalCheck(self._context)
        self._reported: ReportedFindings = set()
        self._candidates = Candidates()
        self._rounds = 0
        self._first = random.randrange(2**31)  # so that frequent restarts still cover all buckets

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._incremental.close()

    def round(self) -> Round:
        """Run one round.

        Raises:
            BridgeError: the database or the brokers cannot be read. The next round covers this
                one's events.
        """
        if not self._rounds:
            self._context.require_current_format()
        # First, so that the records of these events lie below the captured offsets.
        purged = purged_keys(self._context.config, self._context.name)
        captured = capture_offsets(self._context)
        buckets = bucket = 0
        if self._sample:
            buckets = bucket_count(self._sample, captured.partitions.values())
            bucket = (self._first + self._rounds) % buckets
        report = Report(self._context.name, self._reported, buckets, keys_only=self._keys_only)
        report.losses = known_losses(self._context, captured.parked)
        if buckets != 1:
            self._incremental.run(captured, purged, report, self._candidates, self._progress)
        selection = self._candidates.with_bucket(bucket, buckets)
        if not selection.nothing:
            compare(
                self._context,
                captured,
                selection,
                report,
                self._progress,
                self._candidates.never_expired,
            )
        self._candidates = Candidates()
        self._rounds += 1
        return Round(self._rounds, bucket, buckets, report)
