"""`bridge pause` and `bridge resume`, and the pause that commands take by themselves.

A paused relay leaves its group, so an empty group shows that all have stopped. A pause only keeps
relays and commands out of each other's way: commands still fence the shards that they change.
"""

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace

from bridge.admin.context import JournalContext
from bridge.admin.identity import operator_name
from bridge.clock import wall_clock_ms
from bridge.config import Config
from bridge.errors import BridgeError, FencedError, PausedError
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import pause_store
from bridge.kafka.state.pauses import KafkaPauses
from bridge.logs import get_logger
from bridge.records.pause_codec import OPERATOR, Pause
from bridge.relay.factory import process_name
from bridge.relay.shard.internal_topics import ensure_internal_topics
from bridge.relay.shard_factory import BATCH_BYTES, publisher_of

__all__ = ["pause_relays", "relays_paused", "resume_relays"]

_log = get_logger("bridge.relay")

LEASE_MS = 30_000
"""A command's pause ends this long after its last renewal, so a killed command leaves none."""

_RENEWALS_PER_LEASE = 6
_COMMAND_ALERT_MS = 3_600_000


def pause_relays(config: Config, journal: str, reason: str, alert_after_ms: int) -> None:
    """Pause a journal until `resume_relays`, and return once no relay of its group can publish.

    Raises:
        FencedError: some relays ignore the pause; it stays in force for the others.
        BridgeError: the brokers cannot be reached.
    """
    context = JournalContext(config, journal, brokers_of(config))
    store = pause_store(config, journal)
    if not store.topic_exists():
        ensure_internal_topics(context.topics, config, journal, config.relay.shards)
    now_ms = wall_clock_ms()
    since_ms = next((pause.since_ms for pause in store.read() if pause.name == OPERATOR), now_ms)
    store.write(Pause(OPERATOR, operator_name(), reason, since_ms, now_ms + alert_after_ms))
    try:
        context.require_no_running_relays()
    except FencedError as e:
        raise FencedError(
            f"{e.what}; the others are paused",
            "stop these relays, or run `bridge resume`",
            code=e.code,
        ) from e
    if all(pause.name == OPERATOR for pause in store.active()):  # a command fences by itself
        _fence(context, store.partitions())


def resume_relays(config: Config, journal: str) -> tuple[bool, Pause | None]:
    """End the operator's pause. Return whether there was one, and a command's that remains."""
    store = pause_store(config, journal)
    active = {pause.name: pause for pause in store.active()}
    was_paused = active.pop(OPERATOR, None) is not None
    if was_paused:
        store.remove([OPERATOR])
    return was_paused, next(iter(active.values()), None)


@contextmanager
def relays_paused(
    config: Config, journal: str, reason: str, *, exclusive: bool = False
) -> Iterator[None]:
    """Request a pause while the block runs; the block still has to wait for the relays.

    An operator's pause stays. Those of earlier commands are removed, so that relays need not wait
    for the lease of a killed one; a command that still runs renews its own.

    Args:
        exclusive: yield to every earlier pause. Of several callers, exactly one enters the block.

    Raises:
        PausedError: `exclusive` is set, and another pause came first.
    """
    store = pause_store(config, journal)
    if not store.topic_exists():
        yield
        return
    now_ms, name = wall_clock_ms(), process_name()
    by = name if exclusive else operator_name()
    pause = Pause(name, by, reason, now_ms, now_ms + _COMMAND_ALERT_MS)
    with _leased(store, pause):
        others = [pause for pause in store.read() if pause.name not in (OPERATOR, name)]
        if exclusive:
            first = next(iter(store.active()), pause)
            if first.name != name:
                raise PausedError(f"journal {journal} is paused {first}")
            others = [other for other in others if not other.is_active(now_ms)]
        store.remove(other.name for other in others)
        yield


@contextmanager
def _leased(store: KafkaPauses, pause: Pause) -> Iterator[None]:
    """Keep the pause in force while the block runs."""

    def write() -> None:
        store.write(replace(pause, expires_at_ms=wall_clock_ms() + LEASE_MS))

    def renew() -> None:
        while not ended.wait(LEASE_MS / _RENEWALS_PER_LEASE / 1000):
            with _logged_failure():
                write()

    write()
    ended = threading.Event()
    renewing = threading.Thread(target=renew, name="bridge-pause", daemon=True)
    renewing.start()
    try:
        yield
    finally:
        ended.set()
        renewing.join()
        with _logged_failure():
            store.remove([pause.name])


@contextmanager
def _logged_failure() -> Iterator[None]:
    """Tolerate a failed write: the lease expires, and the command's own result matters more."""
    try:
        yield
    except BridgeError as e:
        _log.warning("pause_not_written", code=e.code, error=e.what)


def _fence(context: JournalContext, shards: int) -> None:
    """Fence every shard: a frozen relay has lost its session, but could still commit."""
    for shard in range(shards):
        with closing(
            publisher_of(context.config, context.name, shard, context.brokers)
        ) as publisher:
            if failure := publisher.open(BATCH_BYTES):
                raise failure.error
