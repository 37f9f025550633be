"""A configured shop on real servers: its journal, its commands, a relay that catches up."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg
import pytest
from ruamel.yaml import YAML

from bridge.cli.entry_point import run
from tests.hostile.relays import Bridge, Ended, Relay
from tests.waiting import wait_until

__all__ = ["INSERT", "Shop"]

INSERT = (
    "INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, tags, "
    "timestamp_ms) VALUES (%s, %s, 'happened', %s, %s, %s)"
)


@dataclass(frozen=True)
class Shop:
    """One app with one journal, `orders`."""

    folder: Path
    app: str
    url: str
    bootstrap_servers: str
    capsys: pytest.CaptureFixture[str]

    @property
    def config(self) -> Path:
        """Its configuration file."""
        return self.folder / "bridge.yaml"

    def configure(
        self,
        journal: Mapping[str, Any] | None = None,
        topics: Mapping[str, Any] | None = None,
        relay: Mapping[str, Any] | None = None,
    ) -> None:
        """Write the configuration file."""
        config = {
            "app": self.app,
            "kafka": {"bootstrap_servers": self.bootstrap_servers},
            "journals": {"orders": {"url": self.url, "layout": "bridge", **(journal or {})}},
            "topics": {"partitions": 2, **(topics or {})},
            "relay": {**(relay or {})},
        }
        YAML(typ="safe").dump(config, self.config)

    def bridge(self, *arguments: str) -> Ended:
        """Run a command in this process."""
        self.capsys.readouterr()
        code = run(["-c", str(self.config), *arguments])
        return Ended(code, *self.capsys.readouterr())

    def status(self, code: int = 0) -> dict[str, Any]:
        """Return the journal's `status --json`, which must exit with `code`."""
        answer = self.bridge("status", "--json")
        assert answer.work_code == code, str(answer)
        [journal] = answer.json["journals"]
        assert isinstance(journal, dict)
        return journal

    def differences(self) -> dict[str, int]:
        """Return the informational counts of a `verify` that finds no difference."""
        answer = self.bridge("verify", "--json")
        assert answer.work_code == 0, str(answer)
        kinds = ("not_published_yet", "before_start", "late")
        return {kind: answer.json[kind] for kind in kinds if answer.json[kind]}

    def relay(self, code: int = 0) -> str:
        """Run a relay until it has caught up or exits with `code`, and return its log."""
        bridge = Bridge(self.config, self.folder / "relay.log")
        ended = bridge.end_of_run("relay", "--until-caught-up")
        assert ended.work_code == code, ended.err
        return ended.err

    @contextmanager
    def waiting_relay(self) -> Iterator[None]:
        """Run `relay --until-caught-up` while an event waits for another: it must not exit."""
        log = self.folder / "waiting.log"
        with Relay(Bridge(self.config, log), "relay", "--until-caught-up") as relay:
            wait_until(lambda: '"attached"' in log.read_text(), 60, "the relay is attached")
            yield
            relay.terminate()

    def connect(self, application: str = "shop") -> psycopg.Connection[Any]:
        """A session with a transaction of its own."""
        return psycopg.connect(self.url, application_name=application)

    def append(
        self,
        conn: psycopg.Connection[Any],
        pid: str,
        nr: int,
        tags: Sequence[str] = ("red",),
        *,
        payload: bytes = b"{}",
        at_ms: int = 1_700_000_000_000,
    ) -> None:
        """Insert one event, without a commit."""
        conn.execute(INSERT, [pid, nr, payload, list(tags), at_ms])

    def publish(self, count: int, tags: Sequence[str] = ("red",)) -> None:
        """Commit events 1 to `count` of entity `p`, and let a relay publish them."""
        with self.connect() as conn:
            for nr in range(1, count + 1):
                self.append(conn, "p", nr, tags, payload=b'{"nr":%d}' % nr)
        self.relay()

    def execute(self, *statements: str) -> None:
        """Run statements as the superuser, each in its own transaction."""
        with psycopg.connect(self.url, autocommit=True) as conn:
            for statement in statements:
                conn.execute(statement)
