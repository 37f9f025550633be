"""Comparing again and again, beside a running relay: what is new, and a share of all the rest.

Each round looks at everything that is new (:mod:`bridge.ops.verify.incremental`) and then compares
the whole
history (:mod:`bridge.ops.verify.run`) of the entities that are odd by it, and of one share of all.
The next round takes the next share. So a difference in something new is found by the next round,
and every other one, such as a row that got past the triggers, once all shares had their turn.
"""

import random
from dataclasses import dataclass
from typing import Self

from bridge.config import Config
from bridge.kafka.client.brokers import Brokers, brokers_of
from bridge.ops.verify.captured_offsets import capture_offsets
from bridge.ops.verify.incremental import Candidates, IncrementalCheck
from bridge.ops.verify.progress import ProgressCallback, no_progress
from bridge.ops.verify.report import Report, ReportedFindings
from bridge.ops.verify.run import compare
from bridge.ops.verify.selection import bucket_count

__all__ = ["Round", "VerifyWatcher"]


@dataclass(frozen=True, slots=True)
class Round:
    """What one round has found.

    Attributes:
        number: which one, from 1.
        share, shares: which one of how many shares was compared, from 0; 0 shares: none.
        report: differences that no earlier round has told.
    """

    number: int
    share: int
    shares: int
    report: Report


class VerifyWatcher:
    """Watches one journal and its topics.

    Args:
        sample: share of the entities that each round compares with their whole history; from 0,
            only what is new, to 1, everything each time.
        meter: is told how far a round is.
        brokers: in place of the configured ones.
        keys_only: leave out payloads, types and times.
    """

    def __init__(
        self,
        config: Config,
        journal: str,
        sample: float,
        meter: ProgressCallback = no_progress,
        brokers: Brokers | None = None,
        *,
        keys_only: bool = False,
    ) -> None:
        self._keys_only = keys_only
        self._config = config
        self._journal = journal
        self._sample = sample
        self._meter = meter
        self._brokers = brokers or brokers_of(config)
        self._news = IncrementalCheck(config, journal, self._brokers)
        self._told: ReportedFindings = set()
        self._suspects = Candidates()
        self._rounds = 0
        self._first = random.randrange(2**31)  # else what is restarted often sees one share only

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._news.close()

    def round(self) -> Round:
        """Look once.

        Raises:
            BridgeError: database or brokers cannot be read; what was not compared then is compared
                by the next round.
        """
        moment = capture_offsets(self._config, self._journal, self._brokers)
        shares = share = 0
        if self._sample:
            shares = bucket_count(self._sample, moment.partitions.values())
            share = (self._first + self._rounds) % shares
        report = Report(self._journal, self._told, shares, keys_only=self._keys_only)
        if shares != 1:
            self._news.look(moment, report, self._suspects, self._meter)
        selection = self._suspects.with_bucket(share, shares)
        if not selection.nothing:
            compare(self._config, self._brokers, moment, selection, report, self._meter)
        self._suspects = Candidates()
        self._rounds += 1
        return Round(self._rounds, share, shares, report)
