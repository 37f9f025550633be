"""Builds a relay from the configuration, without starting it."""

import math
import os
import secrets
import socket
import time
from collections.abc import Sequence
from functools import partial

from bridge.config import Config
from bridge.errors import FencedError
from bridge.journals.registry import open_outbox, open_outbox_table
from bridge.kafka.admin.topics import cursor_topic_name
from bridge.kafka.client.brokers import Brokers, brokers_of
from bridge.kafka.consume.membership import (
    GroupInspector,
    GroupMember,
    GroupMembership,
    relay_group_name,
)
from bridge.kafka.state.cursors import StableCursorStore
from bridge.migrations.receipts import move_late_receipts
from bridge.relay.clean_up_proof import ProofReader
from bridge.relay.hints import complete_hint
from bridge.relay.outages import OutageClassifier
from bridge.relay.process.clean_up.cleaner import CleanUpSettings, TableCleaner
from bridge.relay.process.instance import (
    Gate,
    InstanceSettings,
    RelayInstance,
    StandaloneMembership,
)
from bridge.relay.process.outbox_purger import OutboxPurger, published_by_all
from bridge.relay.process.purger_thread import Purgers
from bridge.relay.risks import require_safe_clean_up
from bridge.relay.shard.observer import ShardObserver
from bridge.relay.shard.ports import Purger
from bridge.relay.shard.runtime import Runtime, ThreadRuntime
from bridge.relay.shard_factory import KafkaShardFactory, RelayRole
from bridge.relay.start_check import FirstStartProof
from bridge.retry import attempts

__all__ = ["assemble_relay", "process_name", "require_no_running_relays", "slot_holder"]

_LEAVE_PAUSE_S = 0.1
_LEAVE_MARGIN_S = 2.0
_REBALANCE_S = 30.0


def assemble_relay(
    config: Config,
    journal: str,
    *,
    until_caught_up: bool,
    brokers: Brokers | None = None,
    owner: str | None = None,
    observer: ShardObserver | None = None,
    gate: Gate | None = None,
    proof: FirstStartProof | None = None,
) -> RelayInstance:
    """Build the relay for one journal.

    With `until_caught_up` it runs all shards itself, and only while the relay group is empty.

    Args:
        brokers: replaces the configured cluster; the relay then runs standalone, without a group.
        owner: the relay's name in cursors and in its group; defaults to a new `process_name`.
    """
    given, brokers = brokers, brokers or brokers_of(config)
    runtime, shards = ThreadRuntime(), config.relay.shards
    owner = owner or process_name()
    membership: GroupMembership | None = None
    if not until_caught_up and given is None:
        membership = GroupMembership(
            brokers.settings,
            relay_group_name(config.app, journal),
            cursor_topic_name(config.app, journal),
            owner,
            config.relay.session_timeout_ms,
        )
    role = RelayRole(owner, shards, until_caught_up, membership, gate, proof=proof)
    factory = KafkaShardFactory(config, journal, brokers, role, runtime, observer)
    settings = InstanceSettings(
        journal,
        shards,
        alone=membership is None,
        until_caught_up=until_caught_up,
        stall_ms=config.relay.stall_ms,
    )
    purger = _purger(config, journal, brokers, runtime, observer or ShardObserver(), factory)
    as_outage = partial(
        OutageClassifier(config.journals[journal].connection_url).as_outage,
        has_cursor=partial(_has_cursor, config, journal, brokers),
    )
    alone = StandaloneMembership(
        shards,
        lambda: None if given else require_no_running_relays(config, journal, brokers),
        runtime,
    )
    return RelayInstance(
        settings,
        alone if membership is None else membership,
        factory,
        runtime,
        purger,
        gate,
        as_outage,
        complete_hint=partial(complete_hint, config=config, name=journal),
    )


def _has_cursor(config: Config, journal: str, brokers: Brokers) -> bool:
    topic = cursor_topic_name(config.app, journal)
    shards = range(brokers.topics.partition_count(topic))
    return any(StableCursorStore(brokers.settings, topic, shard).latest() for shard in shards)


def _purger(
    config: Config,
    journal: str,
    brokers: Brokers,
    runtime: ThreadRuntime,
    observer: ShardObserver,
    shards: KafkaShardFactory,
) -> Purger:
    published = partial(published_by_all, config, journal, brokers)
    found: list[Purger] = []
    if open_outbox(config, journal) is not None:
        found.append(OutboxPurger(partial(open_outbox, config, journal), published, runtime))
    if (keys := config.journals[journal]).cleans_up:
        cleaner = TableCleaner(
            partial(open_outbox_table, config, journal),
            ProofReader(config, journal, brokers),
            runtime,
            CleanUpSettings.of(keys),
            observer.cleaned,
            shards.has_backlog,
            request_commits=shards.request_commits,
            require_safe=partial(require_safe_clean_up, config, journal),
            prepare=partial(move_late_receipts, config, journal),
        )
        found.append(cleaner)
    return Purgers(found)


def slot_holder(config: Config, journal: str, runtime: Runtime) -> OutboxPurger:
    """Return a purger that purges nothing: while it leads, it keeps a replication slot active."""
    has_slot = config.journals[journal].capabilities.has_slot
    return OutboxPurger(
        lambda: open_outbox(config, journal) if has_slot else None, lambda: None, runtime
    )


def process_name() -> str:
    """Return a unique name for this process, for cursors and the relay group."""
    return f"{socket.gethostname()}/{os.getpid()}/{secrets.token_hex(4)}"


def require_no_running_relays(config: Config, journal: str, brokers: Brokers) -> None:
    """Wait until the relay group is empty.

    A killed relay stays a member until its session times out, so the wait lasts at least that long.

    Raises:
        FencedError: relays are running for this journal.
    """
    group = GroupInspector(brokers.settings, relay_group_name(config.app, journal))
    session_s = config.relay.session_timeout_ms / 1000 + _LEAVE_MARGIN_S
    began = changed = time.monotonic()
    before: Sequence[GroupMember] | None = None
    for _ in attempts(math.inf, _LEAVE_PAUSE_S):
        requested = time.monotonic()  # a slow response describes the past
        if (members := group.members()) == []:
            return
        if members != before:  # a rebalance restarts every session, even a dead member's
            before, changed = members, time.monotonic()
        if (
            members and requested > changed + session_s
        ) or requested > began + session_s + _REBALANCE_S:
            names = ", ".join(member.owner for member in members or ()) or "unknown ones"
            raise FencedError(
                f"journal {journal}: relays are running for it: {names}",
                "stop them first, or run `bridge pause`; "
                "`bridge status` shows how far they have published",
                code="relays-running",
            )
