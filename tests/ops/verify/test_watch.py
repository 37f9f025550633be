"""With a relay running, `--watch` finds every difference and reports nothing else."""

import json
import signal
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

import pytest

from bridge.cli.entry_point import run
from bridge.config import load_config
from bridge.errors import UnavailableError
from bridge.kafka.factory import kafka_topics, read_parked
from bridge.ops.verify.watch import Round, VerifyWatcher
from bridge.reconcile.verification.report import FindingKind
from tests.hostile.relays import Bridge, Relay
from tests.integration.administration import Administrator
from tests.ops.verify.shop import Shop, ours
from tests.ops.verify.writers import writing
from tests.services import KafkaBroker
from tests.waiting import wait_until

Event = tuple[str | None, int | None]

_HIDDEN = "hidden"
"""A tag whose topic only `verify` knows of: the relay skips its events."""


@pytest.fixture
def relay(shop: Shop) -> Iterator[Relay]:
    """Run a relay; the hidden tag is configured after it has started."""
    shop.configure({"on_inversion": "late"}, {"exclude": [_HIDDEN]})
    shop.append("first", 1, 1, ["red", "blue"])
    shop.relay()  # a topic that is being created cannot be read yet
    with Relay(Bridge(shop.file, shop.file.parent / "relay.log")) as running:
        yield running
        running.check_alive()


def watch(shop: Shop, sample: float) -> VerifyWatcher:
    return VerifyWatcher(load_config(shop.file, {}), "orders", sample)


def next_round(rounds: VerifyWatcher) -> Round:
    """The next round that succeeds; a topic may be too new to be read."""
    found: list[Round] = []

    def looked() -> bool:
        with suppress(UnavailableError):
            found.append(rounds.round())
        return bool(found)

    wait_until(looked, 60, "a round")
    return found[0]


def differences(found: Round) -> dict[FindingKind, list[Event]]:
    """Return the events that a round has reported, by kind of difference."""
    kinds = (kind for kind in FindingKind if kind.is_difference and found.report.count(kind))
    return {
        kind: [(e.persistence_id, e.sequence_nr) for e in found.report.examples(kind)]
        for kind in kinds
    }


def published(shop: Shop, code: int = 0) -> None:
    """Wait until the relay has nothing to do."""
    wait_until(lambda: not shop.verify(code=code)["not_published_yet"], 60, "the relay")


def bypass_the_relay(shop: Shop, pid: str, seq: int) -> None:
    """Commit an event that no window of the relay holds."""
    shop.sql(
        "INSERT INTO bridge_events"
        " (txid, persistence_id, sequence_nr, event_type, payload, tags, timestamp_ms)"
        " VALUES ('3', %s, %s, 'happened', %s, '{red}', 1700000000000)",
        [pid, seq, b'""'],
    )


@pytest.mark.usefixtures("relay")
def test_new_events_are_compared_by_the_next_round(shop: Shop) -> None:
    shop.append("twice", 1, 3)
    shop.append("order", 1, 1)
    shop.append("order", 4, 4)
    published(shop)
    shop.configure()
    with watch(shop, sample=0) as rounds:
        assert differences(next_round(rounds)) == {}
        shop.append("skipped", 1, 2, [_HIDDEN])
        shop.append("after", 1, 1)
        bypass_the_relay(shop, "order", 2)
        shop.produce(b"order", ours("order", 2))
        shop.produce(b"twice", ours("twice", 2))
        shop.produce(b"ghost", ours("ghost", 1))
        shop.produce(None, [], partition=0)
        reported: dict[FindingKind, list[Event]] = defaultdict(list)

        def all_reported() -> bool:
            for kind, events in differences(next_round(rounds)).items():
                reported[kind] += events
            return FindingKind.MISSING in reported  # once the relay's cursor has passed it

        wait_until(all_reported, 30, "the differences")
        assert {kind: sorted(events, key=str) for kind, events in reported.items()} == {
            FindingKind.MISSING: [("skipped", 1), ("skipped", 2)],
            FindingKind.INVERTED: [("order", 2)],
            FindingKind.DUPLICATED: [("twice", 2)],
            FindingKind.UNEXPECTED: [("ghost", 1), (None, None)],
        }
        assert differences(next_round(rounds)) == {}  # each is reported once


@pytest.mark.usefixtures("relay")
def test_one_rotation_finds_differences_in_old_events(shop: Shop) -> None:
    entities = [f"old-{number}" for number in range(12)]
    for pid in entities:
        shop.append(pid, 1, 1)
    published(shop)
    with watch(shop, sample=0.3) as rounds:
        assert differences(next_round(rounds)) == {}
        for pid in entities:
            bypass_the_relay(shop, pid, 2)
        buckets = [next_round(rounds) for _ in range(4)]
    assert {found.buckets for found in buckets} == {4}
    reported = [differences(found).get(FindingKind.MISSING, []) for found in buckets]
    assert sorted(event for events in reported for event in events) == sorted(
        (pid, 2) for pid in entities
    )
    assert sum(map(bool, reported)) > 1


@pytest.mark.usefixtures("relay")
@pytest.mark.slow
def test_concurrent_relay_and_operator_activity_is_no_difference(
    shop: Shop, kafka: KafkaBroker
) -> None:
    administrator = Administrator(kafka.bootstrap_servers)
    narrow = shop.topic("narrow")
    limits = {"max.message.bytes": "2000", "retention.ms": "-1"}
    administrator.create_topic(narrow, limits, partitions=2)

    def parked(pid: str) -> bool:
        config = load_config(shop.file, {})
        return pid in read_parked(config, "orders", kafka_topics(config)).entities

    def let_out(pid: str, *how: str) -> None:
        run(["-c", str(shop.file), "dlq", *how])
        again = ["-c", str(shop.file), "dlq", "replay", pid]
        wait_until(lambda: not parked(pid) or run(again) == 0, 60, f"{pid} to be released")

    def release() -> None:
        wait_until(lambda: parked("large") and parked("discarded"), 60, "both to be parked")
        administrator.set_topic(narrow, "max.message.bytes", "20000")
        let_out("large", "replay", "large")

    def rewrite() -> None:
        shop.sql("DELETE FROM bridge_events WHERE persistence_id = 'again'")
        shop.append("again", 1, 3)

    steps: list[Callable[[], None]] = [
        lambda: shop.append("large", 1, 3, ["narrow"], padding=5_000),
        lambda: shop.append("discarded", 1, 2, ["narrow"], padding=5_000),
        lambda: shop.append("late", 5, 5),
        lambda: shop.append("late", 4, 4),
        lambda: shop.append("again", 1, 3),
        release,
        lambda: let_out("discarded", "discard", "discarded", "1"),
        rewrite,
        lambda: shop.sql(
            "DELETE FROM bridge_events WHERE persistence_id = 'w0' AND sequence_nr < 9"
        ),
    ]
    with writing(shop, pause_s=0.05) as commits, watch(shop, sample=0.5) as rounds:
        for step in steps:
            step()
            assert differences(next_round(rounds)) == {}
    assert sum(commits) > len(steps)
    published(shop, code=6)  # the discard is an open report
    counted = shop.differences(code=6)
    assert set(counted) == {"late", "discarded", "compacted"}, counted


def test_the_command_prints_lines_and_stops_at_a_signal(shop: Shop) -> None:
    shop.append("a", 1, 2)
    shop.relay()
    log = shop.file.parent / "watch.log"
    command = ("verify", "--watch", "--interval", "0.1", "--sample", "50%")

    def lines() -> list[dict[str, Any]]:
        whole = [json.loads(line) for line in log.read_text().splitlines() if line.endswith("}")]
        return [line for line in whole if "level" not in line]

    with Relay(Bridge(shop.file, log), *command) as watching:
        first = wait_until(lines, 60, "the first round")[0]
        assert (first["journal"], first["round"], first["shares"]) == ("orders", 1, 2)
        shop.produce(b"ghost", ours("ghost", 7))
        reported = wait_until(lambda: [x for x in lines() if "difference" in x], 60, "the ghost")
        assert (reported[0]["difference"], reported[0]["persistence_id"]) == ("unexpected", "ghost")
        watching.send(signal.SIGINT)
        assert watching.wait() == 1
    log.unlink()
    with Relay(Bridge(shop.file, log), "verify", "--watch", "--sample", "0%") as watching:
        wait_until(lines, 60, "the first round")
        assert watching.terminate() == 0  # nothing new to report
