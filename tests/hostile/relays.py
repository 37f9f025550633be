"""Runs the relay as users do, as a process with a configuration file, and kills it."""

import json
import random
import signal
import time
from collections.abc import Callable, Mapping
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass, replace
from functools import reduce
from io import StringIO
from operator import getitem
from pathlib import Path
from subprocess import TimeoutExpired
from tempfile import TemporaryDirectory
from types import TracebackType
from typing import Any, Self

from ruamel.yaml import YAML

from bridge.cli.entry_point import run
from tests.hostile.launching import Process, launch
from tests.waiting import wait_until

__all__ = [
    "QUICK_RELAY",
    "Bridge",
    "Ended",
    "KillPoint",
    "Relay",
    "draw_kill_point",
    "write_config",
]

QUICK_RELAY = {"batch_max_records": 500, "session_timeout_ms": 2000}
"""More commits and quicker takeovers. It is empty while the test of a guarantee runs."""

_LOG_TAIL = 4000
_LONGEST_LIFE_S = 10.0


def write_config(
    path: Path,
    *,
    app: str,
    bootstrap_servers: str,
    journal: Mapping[str, Any],
    partitions: int,
    more: Mapping[str, Mapping[str, Any]] | None = None,
) -> None:
    """A configuration with one journal, `orders`, and the settings of `QUICK_RELAY`.

    Many tests write to an outbox table with random ids before `bridge init`, and check the order
    themselves. So such a journal accepts those risks, unless it has `accept_risks`.

    Args:
        more: further keys of a section, by its name.
    """
    if journal.get("layout") not in ("bridge", "actor-ts"):
        journal = {"accept_risks": ["unordered-backfill", "insert-order"], **journal}
    config: dict[str, Any] = {
        "app": app,
        "kafka": {"bootstrap_servers": bootstrap_servers},
        "journals": {"orders": dict(journal)},
        "topics": {"name": "{app}.{tag}", "partitions": partitions},
        "relay": dict(QUICK_RELAY),
    }
    for section, keys in (more or {}).items():
        config[section] = config.get(section, {}) | keys
    YAML(typ="safe").dump(config, path)


@dataclass(frozen=True)
class Ended:
    """A finished command: its exit code and output."""

    code: int
    out: str
    err: str

    @property
    def json(self) -> Any:
        """Its output as JSON."""
        return json.loads(self.out)

    @property
    def work_code(self) -> int:
        """Its exit code; 0 if it has failed only because a report of a loss is open."""
        if self.out.startswith('{\n  "app"') and '"losses"' in self.out:  # `status --json`
            found = self.json["journals"]
            has_loss = any(one["losses"] for one in found)
            has_more = any(one["problems"] or one["failure"] for one in found)
        else:
            has_loss = "loss-reported" in self.err or "\n  LOSS " in self.out
            has_more = "\n  PROBLEM " in self.out or "\n  FAILED " in self.out
        return 0 if self.code == 6 and has_loss and not has_more else self.code


@dataclass(frozen=True)
class Bridge:
    """The command `bridge -c FILE` as a subprocess.

    Attributes:
        config: its configuration file.
        log: where its relays write what they print.
        checkout: see `launch`; `call` ignores it.
    """

    config: Path
    log: Path
    checkout: Path | None = None

    def run(self, *arguments: str, timeout_s: float = 60.0) -> str:
        """Run a command to its end; its standard output.

        Raises:
            AssertionError: its `Ended.work_code` is not 0; includes its output.
        """
        return _succeeded(arguments, self.end_of_run(*arguments, timeout_s=timeout_s))

    def call(self, *arguments: str) -> str:
        """As `run`, in this process: most of a short command's time is its start."""
        return _succeeded(arguments, self.end_of_call(*arguments))

    def end_of_run(self, *arguments: str, timeout_s: float = 60.0) -> Ended:
        """As `run`, for a command that may exit with any code."""
        with TemporaryDirectory() as folder:
            out, err = Path(folder, "out"), Path(folder, "err")
            process = launch(["-c", str(self.config), *arguments], out, err, self.checkout)
            try:
                return Ended(process.wait(timeout_s), out.read_text(), err.read_text())
            except TimeoutExpired as e:
                e.add_note(f"its log so far:\n{err.read_text()}")
                raise
            finally:
                _discard(process)

    def end_of_call(self, *arguments: str) -> Ended:
        """As `call`, for a command that may exit with any code."""
        with redirect_stdout(StringIO()) as out, redirect_stderr(StringIO()) as err:
            code = run(["-c", str(self.config), *arguments])
        return Ended(code, out.getvalue(), err.getvalue())

    def but_for(self, key: str, value: object, name: str) -> Bridge:
        """Return a copy whose configuration file, `name`, overrides one dotted key."""
        yaml = YAML(typ="safe")
        config = yaml.load(self.config)
        *sections, last = key.split(".")
        reduce(getitem, sections, config)[last] = value
        file = self.config.with_stem(name)
        yaml.dump(config, file)
        return replace(self, config=file)

    def verify(self, *flags: str) -> dict[str, Any]:
        """The report of `verify --json`; it has found no difference."""
        report = json.loads(self.call("verify", "--json", *flags))
        assert isinstance(report, dict)
        return report


def _discard(process: Process) -> int:
    process.send_signal(signal.SIGKILL)
    return process.wait(30)


def _succeeded(arguments: tuple[str, ...], ended: Ended) -> str:
    said = f"{ended.out}\n{ended.err}"[-_LOG_TAIL:]
    assert ended.work_code == 0, f"{arguments} ended with {ended.code}:\n{said}"
    return ended.out


class Relay:
    """One `bridge relay` process, from its start until the test ends it.

    As a context manager it does not outlive the block.

    Args:
        command: what to run instead.
    """

    def __init__(self, bridge: Bridge, *command: str) -> None:
        self._log = bridge.log
        arguments = ["-c", str(bridge.config), *(command or ("relay",))]
        self._process = launch(arguments, bridge.log, bridge.log, bridge.checkout)

    @property
    def pid(self) -> int:
        """Its process id."""
        return self._process.pid

    @property
    def exit_code(self) -> int | None:
        """Its exit code; None while it runs."""
        return self._process.poll()

    def check_alive(self) -> None:
        """Raise AssertionError, with the tail of its log, if it has exited."""
        code = self._process.poll()
        assert code is None, f"the relay ended by itself with {code}:\n{self._log_tail()}"

    def kill(self) -> None:
        """Send SIGKILL; it must still be running."""
        self.check_alive()
        code = _discard(self._process)
        assert code == -signal.SIGKILL, f"the relay ended with {code}:\n{self._log_tail()}"

    def terminate(self, timeout_s: float = 30.0) -> int:
        """Send SIGTERM and return the exit code; it must still be running."""
        self.check_alive()
        self.send(signal.SIGTERM)
        return self._process.wait(timeout_s)

    def wait(self, timeout_s: float = 30.0) -> int:
        """Wait until it exits, and return the exit code."""
        return self._process.wait(timeout_s)

    def send(self, number: int) -> None:
        """Send a signal."""
        self._process.send_signal(number)

    def pause(self) -> None:
        """Freeze it: SIGSTOP."""
        self._process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Undo `pause`: SIGCONT."""
        self._process.send_signal(signal.SIGCONT)

    def peak_bytes(self) -> int:
        """The most memory that it has held so far."""
        status = Path(f"/proc/{self._process.pid}/status").read_text()
        line = next(line for line in status.splitlines() if line.startswith("VmHWM:"))
        return int(line.split()[1]) * 1024

    def printed(self) -> str:
        """Return its log, including the output of earlier processes."""
        return self._log.read_text(errors="replace")

    def discard(self) -> None:
        """Kill it in any state; for a run that has failed."""
        _discard(self._process)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.discard()

    def _log_tail(self) -> str:
        return self._log.read_bytes()[-_LOG_TAIL:].decode(errors="replace")


@dataclass(frozen=True)
class KillPoint:
    """When to kill a relay.

    Attributes:
        records: once the log has grown by so many records since its start, committed or not; this
            lands in the middle of transactions.
        after_s: or at the latest after so long.
    """

    records: int | None
    after_s: float

    def wait(self, relay: Relay, log_length: Callable[[], int]) -> None:
        """Wait until the kill point; the relay must stay alive."""
        latest_s = time.monotonic() + self.after_s
        start = 0 if self.records is None else log_length()

        def reached() -> bool:
            relay.check_alive()
            grown = self.records is not None and log_length() - start >= self.records
            return grown or time.monotonic() >= latest_s

        wait_until(reached, self.after_s + _LONGEST_LIFE_S, "the moment of the kill")


def draw_kill_point(rng: random.Random) -> KillPoint:
    """Draw a random kill point: at startup, between transactions, or inside one."""
    if rng.random() < 0.3:
        return KillPoint(None, rng.uniform(0.1, 2.0))
    return KillPoint(rng.randint(1, 1200), _LONGEST_LIFE_S)
