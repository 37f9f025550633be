"""Writers, two relays and a consumer on a cluster whose primary changes."""

import json
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from itertools import pairwise
from typing import Any, Protocol

import psycopg
import pymysql
from confluent_kafka import Consumer, TopicPartition

from tests.hostile.events import Event, EventId
from tests.hostile.relays import Relay
from tests.integration.deletions import deletions_checked
from tests.integration.stage import Stage, let_pass, rows
from tests.waiting import wait_until

__all__ = [
    "LIMIT_S",
    "PARTITIONS",
    "Cluster",
    "append",
    "logged",
    "pass_changes",
    "pass_switch_overs_when_safe",
    "two_relays",
]

PARTITIONS = 2
LIMIT_S = 180.0
_WRITERS = 4
_WRITER_PAUSE_S = 0.02
_SLOW_PAUSE_S = 0.3
_DELETE = (
    "WITH gone AS (DELETE FROM bridge_events WHERE persistence_id = %s RETURNING *) "
    "INSERT INTO written SELECT * FROM gone"
)


class Cluster(Protocol):
    """A primary and a standby.

    Attributes:
        url, relay_url: lead to the primary, for the application and for relays.
    """

    url: str
    relay_url: str

    def await_standby(self) -> None:
        """Wait until the standby could take over."""

    def switch_over(self) -> None:
        """Swap the roles, as for a planned patch."""

    def kill_primary(self) -> None:
        """Kill the primary, and wait until the standby is promoted."""

    def cut_off_standby(self) -> None:
        """Let the standby receive what was written so far, and nothing more."""


def append(stage: Stage, events: Sequence[Event]) -> None:
    """Commit events on any kind of database."""
    target: Any = stage.target
    with closing(target.connect(stage.url)) as connection:
        target.append(connection, events)


def logged(relays: Sequence[Relay], event: str) -> list[dict[str, Any]]:
    """Return the relays' log lines of one kind."""
    lines = (line for relay in relays for line in relay.printed().splitlines())
    return [json.loads(line) for line in lines if f'"{event}"' in line]


@contextmanager
def two_relays(stage: Stage, cluster: Cluster) -> Iterator[list[Relay]]:
    """Run two relays, and show their logs if the test fails."""
    with ExitStack() as stack:
        relays = [stack.enter_context(stage.relay_by(cluster.relay_url, name)) for name in "ab"]
        stack.callback(lambda: print(*(relay.printed()[-6_000:] for relay in relays), sep="\n"))
        yield relays


class _Traffic:
    """Writers that reconnect, and a `read_committed` consumer; each notes when it has succeeded."""

    def __init__(self, stage: Stage, *, deletes: bool = False) -> None:
        self._stage = stage
        self._deletes = deletes
        self._pause_s = _WRITER_PAUSE_S
        self._stopping = threading.Event()
        self.acknowledged: list[Event] = []
        self.written_at: list[float] = []
        self.consumed_at: list[float] = []
        self.consumed: set[EventId] = set()
        self._threads = [threading.Thread(target=self._write, args=[n]) for n in range(_WRITERS)]
        self._threads.append(threading.Thread(target=self._consume))
        for thread in self._threads:
            thread.start()

    def await_flow(self, relays: Sequence[Relay]) -> None:
        """Wait until an event that is written from now on has been consumed."""
        first = len(self.acknowledged) + 2 * _WRITERS

        def flows() -> bool:
            for relay in relays:
                relay.check_alive()
            return any(event.id in self.consumed for event in self.acknowledged[first:])

        wait_until(flows, LIMIT_S, "new events arrive")

    @contextmanager
    def slowed(self) -> Iterator[None]:
        """Write little during the block, and return when the full rate is back."""
        self._pause_s = _SLOW_PAUSE_S
        yield
        self._pause_s, count = _WRITER_PAUSE_S, len(self.written_at) + 4 * _WRITERS
        wait_until(lambda: len(self.written_at) >= count, LIMIT_S, "the writers continue")

    def close(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    def _write(self, writer: int) -> None:
        while not self._stopping.wait(_WRITER_PAUSE_S * 5):
            with suppress(
                psycopg.OperationalError, psycopg.InternalError, pymysql.OperationalError
            ):
                self._write_until_disconnected(f"entity-{writer}")

    def _write_until_disconnected(self, entity: str) -> None:
        target: Any = self._stage.target
        kept = _moved_rows(target) if self._deletes else target
        with closing(target.connect(self._stage.url)) as connection:
            head = kept.head(connection, entity)  # the last commit may have succeeded
            number = head.sequence_nr if head else 0
            while not self._stopping.is_set():
                events = rows(entity, 1 + number % 3, start=number + 1)
                connection.execute("BEGIN")
                target.append(connection, events)
                let_pass(self._pause_s)  # so that transactions overlap, and commit out of order
                if self._deletes:
                    connection.execute(_DELETE, [entity])
                connection.execute("COMMIT")
                self.acknowledged += events
                self.written_at.append(time.monotonic())
                number += len(events)

    def _consume(self) -> None:
        stage = self._stage
        while not stage.reader.log_length(stage.topic(), PARTITIONS):
            if self._stopping.wait(0.1):
                return
        settings = {"bootstrap.servers": stage.servers, "isolation.level": "read_committed"}
        with closing(Consumer({**settings, "group.id": f"{stage.app}-watch"})) as consumer:
            consumer.assign([TopicPartition(stage.topic(), n, 0) for n in range(PARTITIONS)])
            while not self._stopping.is_set():
                if messages := consumer.consume(1_000, 0.05):
                    values = (json.loads(message.value()) for message in messages)
                    self.consumed.update(EventId(*value["id"]) for value in values)
                    self.consumed_at.append(time.monotonic())


def pass_changes(stage: Stage, cluster: Cluster, changes: Sequence[Callable[[], None]]) -> str:
    """Change the primary under load, require that no event suffers, and describe the run."""
    with two_relays(stage, cluster) as relays:
        with deletions_checked(stage), closing(_Traffic(stage)) as traffic:
            traffic.await_flow(relays)
            for number, change in enumerate(changes, start=1):
                # A new standby replays the whole log, which must not grow with each such replay.
                with traffic.slowed():
                    cluster.await_standby()
                cluster.await_standby()
                change()
                _await_switch_overs(relays, number)
                traffic.await_flow(relays)
        stored = stage.stored()
        assert set(traffic.acknowledged) <= set(stored), "the database has lost commits"
        stage.wait_for(stored, LIMIT_S)
        stage.judge()
        assert len(logged(relays, "database_switched_over")) == len(changes)
        assert [relay.terminate() for relay in relays] == [0, 0]
    assert stage.bridge.verify()["missing"] == 0
    pauses = (_longest_pause(times) for times in (traffic.consumed_at, traffic.written_at))
    return (
        "{} changes of the primary, {} events: 0 lost, 0 duplicated, 0 out of order; longest pause "
        "{:.1f} s for the consumer, {:.1f} s for the writers"
    ).format(len(changes), len(stored), *pauses)


def pass_switch_overs_when_safe(stage: Stage, cluster: Cluster, count: int) -> str:
    """Switch over whenever `status` calls it safe. The journal's rows are deleted at once."""
    as_relay = stage.bridge.but_for("journals.orders.url", cluster.relay_url, "status")

    def is_safe() -> bool:
        let_pass(0.5)
        ended = as_relay.end_of_call("status", "--json")
        assert ended.code == 0, ended
        return (ended.json["journals"][0]["switchover"] or {}).get("state") == "safe"

    with stage.connect() as connection:
        connection.execute("CREATE TABLE written (LIKE bridge_events)")
    waits = []
    with two_relays(stage, cluster) as relays:
        with closing(_Traffic(stage, deletes=True)) as traffic:
            traffic.await_flow(relays)
            for number in range(1, count + 1):
                cluster.await_standby()
                began = time.monotonic()
                wait_until(is_safe, LIMIT_S, "a switch-over is safe")
                waits.append(f"{time.monotonic() - began:.0f}")
                cluster.switch_over()
                _await_switch_overs(relays, number)
                traffic.await_flow(relays)
        stage.target = _moved_rows(stage.target)
        written = stage.stored()
        assert set(traffic.acknowledged) <= set(written), "the database has lost commits"
        stage.wait_for(written, LIMIT_S)
        stage.judge()
        assert [relay.terminate() for relay in relays] == [0, 0]
    return (
        f"{count} switch-overs, {len(written)} deleted events: 0 lost, 0 duplicated, 0 out of "
        f"order; safe {', '.join(waits)} s after the standby followed"
    )


def _moved_rows(target: Any) -> Any:
    """Return the table in which writers keep the rows that they delete from the journal."""
    return replace(target, table="written")


def _await_switch_overs(relays: Sequence[Relay], number: int) -> None:
    def are_logged() -> bool:
        for relay in relays:
            relay.check_alive()
        return len(logged(relays, "database_switched_over")) >= number

    wait_until(are_logged, LIMIT_S, f"the relay passes switch-over {number}")


def _longest_pause(times: Sequence[float]) -> float:
    return max(later - earlier for earlier, later in pairwise(sorted(times)))
