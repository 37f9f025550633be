"""A thread whose exception is re-raised in the caller."""

import threading
from collections.abc import Callable

__all__ = ["Background"]


class Background:
    """Runs `target` on a new thread.

    Args:
        failed: called on that thread if `target` raises.
    """

    def __init__(
        self, name: str, target: Callable[[], None], failed: Callable[[], object] = lambda: None
    ) -> None:
        self._target = target
        self._failed = failed
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._run, name=f"demo-{name}", daemon=True)
        self._thread.start()

    @property
    def alive(self) -> bool:
        """Whether the thread is still running."""
        return self._thread.is_alive()

    def check(self) -> None:
        """Re-raise the exception of `target`, if any."""
        if self._error is not None:
            raise self._error

    def join(self, limit_s: float | None = None) -> bool:
        """Wait for the thread, and return False on time-out. Does not re-raise its exception."""
        self._thread.join(limit_s)
        return not self._thread.is_alive()

    def _run(self) -> None:
        try:
            self._target()
        except BaseException as e:  # noqa: BLE001 - raised again by `check`
            self._error = e
            self._failed()
