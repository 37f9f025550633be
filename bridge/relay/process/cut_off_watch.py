"""Ends a relay instance whose clients may depend on a broker that is cut off from the controller.

Any of its many clients can, and some never fail: they only get old responses. So all of them are
replaced at once, by a new instance that starts from the other brokers.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Protocol

from bridge.kafka.admin.cut_off_brokers import ClusterView
from bridge.relay.process.instance import Trouble

__all__ = ["CutOffWatch", "Survey"]

_PERIOD_S = 1.0
_QUIET_PERIOD_S = 4.0
"""The pause after a survey that gave no reason to restart; each connects to every broker."""

_LEARN_PERIOD_S = 60.0


class Survey(Protocol):
    """See :class:`bridge.kafka.admin.cut_off_brokers.BrokerSurvey`."""

    def learn_brokers(self) -> None:
        """Note the brokers while they are listed."""

    def view(self) -> ClusterView | None:
        """Return which brokers are cut off; None if that is unknown."""


class CutOffWatch:
    """Surveys the brokers, but only while one instance is in trouble.

    Args:
        avoided: the brokers that this instance has not started from.
        trouble: returns the instance's current trouble.
        restart: makes the instance end; called at most once, on the watch's thread.
    """

    def __init__(
        self,
        survey: Survey,
        avoided: frozenset[str],
        trouble: Callable[[], Trouble],
        restart: Callable[[ClusterView], None],
    ) -> None:
        self._survey = survey
        self._avoided = avoided
        self._trouble = trouble
        self._restart = restart
        self._suspected: frozenset[str] | None = None
        self._was_troubled = False
        self._ended = threading.Event()
        self._ending = threading.Lock()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Watch while the block runs; `restart` is not called after it."""
        threading.Thread(target=self._run, name="bridge-brokers", daemon=True).start()
        try:
            yield
        finally:
            with self._ending:
                self._ended.set()

    def look(self) -> float:
        """Restart the instance if there is a reason; return the seconds until the next look."""
        was_troubled, self._was_troubled = self._was_troubled, self._trouble() is not Trouble.NONE
        suspected, self._suspected = self._suspected, None
        if not (was_troubled and self._was_troubled):
            return _PERIOD_S
        view = self._survey.view()
        if view is None or not self._may_help(view):
            return _QUIET_PERIOD_S
        # Only the second such survey counts: a broker that shuts down is briefly unlisted too.
        self._suspected = view.cut_off
        with self._ending:
            if suspected == view.cut_off and not self._ended.is_set():
                self._ended.set()
                self._restart(view)
        return _PERIOD_S

    def _may_help(self, view: ClusterView) -> bool:
        """A slow instance that avoids these brokers goes on, or a long start would never end.

        A failed one does not: such a broker may have returned, and been cut off again.
        """
        trouble = self._trouble()
        if view.cut_off == self._avoided:
            return trouble is Trouble.FAILED and bool(view.cut_off)
        return trouble is not Trouble.NONE

    def _run(self) -> None:
        learn_at_s = pause_s = 0.0
        while not self._ended.wait(pause_s):
            if time.monotonic() >= learn_at_s:
                self._survey.learn_brokers()
                learn_at_s = time.monotonic() + _LEARN_PERIOD_S
            pause_s = self.look()
