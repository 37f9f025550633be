"""The interface through which a test service controls its server."""

from typing import NoReturn, Protocol

__all__ = ["GivenRunner", "Runner"]


class Runner(Protocol):
    """One server that can be started, stopped and made to fail."""

    @property
    def running(self) -> bool:
        """True while the server exists, paused or not."""
        ...

    @property
    def pid(self) -> int:
        """Process id of the running server, as this machine sees it."""
        ...

    def start(self) -> None:
        """Start it with its existing data; does not wait until it serves."""
        ...

    def stop(self) -> None:
        """Orderly shutdown."""
        ...

    def kill(self) -> None:
        """Crash it: no process of it is left afterwards."""
        ...

    def pause(self) -> None:
        """Freeze it with its connections open."""
        ...

    def resume(self) -> None:
        """Undo `pause`."""
        ...

    def close(self) -> None:
        """End it and remove its data."""
        ...

    def log_tail(self) -> str:
        """The last lines that it printed."""
        ...


class GivenRunner:
    """An externally managed server, which tests use but never stop or break."""

    running = True

    @property
    def pid(self) -> int:
        self._refuse()

    def start(self) -> None:
        """Do nothing: the server is managed externally."""

    def close(self) -> None:
        """Do nothing: the server is managed externally."""

    def log_tail(self) -> str:
        """Its log is not accessible."""
        return "(the server's own log)"

    def stop(self) -> None:
        self._refuse()

    def kill(self) -> None:
        self._refuse()

    def pause(self) -> None:
        self._refuse()

    def resume(self) -> None:
        self._refuse()

    def _refuse(self) -> NoReturn:
        raise RuntimeError(
            "the address of this server was given, it is not ours to stop: "
            "a test that breaks a server takes private_postgres or private_kafka"
        )
