"""Starts `bridge` as a process: in a new interpreter, or forked from one that has imported it.

Importing takes a second, most test commands take much less, and there are hundreds of them.
``BRIDGE_TEST_FORK=1`` therefore forks them; only their startup and exit differ from ordinary
processes.
"""

import gc
import multiprocessing
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from bridge.cli import main

__all__ = ["Process", "launch"]

_ROOT = Path(__file__).parents[2]
_LOADED = [
    __name__,
    "bridge.journals.mysql.binlog.factory",
    "bridge.journals.mysql.polling.factory",
    "bridge.journals.mysql.polling.journal",
    "bridge.journals.postgres.polling.factory",
    "bridge.journals.postgres.polling.gaps",
    "bridge.journals.postgres.polling.journal",
    "bridge.journals.postgres.polling.outbox",
    "bridge.journals.postgres.wal.factory",
    "bridge.journals.sqlite.factory",
    "bridge.kafka.produce.bulk.publisher",
    "bridge.ops.reanchor.reanchorer",
    "bridge.reconcile.verification.run",
    "bridge.relay.factory",
    "bridge.relay.process.gate",
    "bridge.relay.process.memory_tuning",
    "bridge.relay.process.supervisor",
    "sqlalchemy.dialects.mysql",
]


class Process(Protocol):
    """As much of `subprocess.Popen` as tests need."""

    @property
    def pid(self) -> int: ...

    def poll(self) -> int | None: ...

    def wait(self, timeout: float) -> int: ...

    def send_signal(self, number: int, /) -> None: ...


def launch(arguments: Sequence[str], out: Path, err: Path, checkout: Path | None = None) -> Process:
    """Start ``bridge ARGUMENTS``; no variable of our environment changes its configuration.

    Args:
        out, err: files that its output is appended to; they may be one.
        checkout: has the code to run, unless that is ours.
    """
    environment = {k: v for k, v in os.environ.items() if not k.startswith("BRIDGE_")}
    with out.open("ab") as stdout, err.open("ab") as stderr:
        if os.environ.get("BRIDGE_TEST_FORK") and checkout is None:
            return _Forked(arguments, environment, out, err)
        return subprocess.Popen(
            [sys.executable, "-m", "bridge", *arguments],
            cwd=checkout or _ROOT,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=stdout,
            stderr=stderr,
        )


class _Forked:
    def __init__(
        self, arguments: Sequence[str], environment: Mapping[str, str], out: Path, err: Path
    ) -> None:
        context = multiprocessing.get_context("forkserver")
        context.set_forkserver_preload(_LOADED)
        self._arguments = arguments
        self._process = context.Process(
            target=_become_bridge, args=(arguments, environment, out, err), daemon=True
        )
        self._process.start()
        assert self._process.pid is not None
        self.pid = self._process.pid

    def poll(self) -> int | None:
        return self._process.exitcode

    def wait(self, timeout: float) -> int:
        self._process.join(timeout)
        if self._process.exitcode is None:
            raise subprocess.TimeoutExpired(self._arguments, timeout)
        return self._process.exitcode

    def send_signal(self, number: int, /) -> None:
        if self.poll() is None:
            with suppress(ProcessLookupError):  # its parent sees it exit before we do
                os.kill(self.pid, number)


def _become_bridge(
    arguments: Sequence[str], environment: Mapping[str, str], out: Path, err: Path
) -> None:
    # A collection would copy every page that is shared with the parent. The command asks for one at
    # its exit, which would take as long as a short relay's work.
    gc.freeze()
    gc.unfreeze = lambda: None
    os.chdir(_ROOT)
    os.environ.clear()
    os.environ.update(environment)
    for stream, path in ((sys.stdout, out), (sys.stderr, err)):
        with path.open("ab") as file:
            os.dup2(file.fileno(), stream.fileno())
    sys.argv = ["bridge", *arguments]
    main()
