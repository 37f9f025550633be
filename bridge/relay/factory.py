"""Configuration → relay: every part wired, nothing started."""

import os
import secrets
import socket
import time
from collections.abc import Sequence
from functools import partial

from bridge.config import Config
from bridge.errors import FencedError
from bridge.journals.registry import open_outbox
from bridge.kafka.admin.topics import cursor_topic_name
from bridge.kafka.client.brokers import Brokers, brokers_of
from bridge.kafka.consume.membership import (
    GroupMember,
    GroupMembership,
    RelayGroup,
    relay_group_name,
)
from bridge.relay.process.instance import InstanceSettings, RelayInstance
from bridge.relay.process.outbox_purger import OutboxPurger, published_by_all
from bridge.relay.process.standalone import StandaloneMembership
from bridge.relay.shard.observer import ShardObserver
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard_factory import KafkaShardFactory

__all__ = ["assemble_relay", "process_name", "require_no_running_relays"]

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
) -> RelayInstance:
    """Make a relay of one journal.

    Until caught up it runs all shards, and only while no group of relays shares them out.

    Args:
        brokers: in place of the configured ones; they have no groups, the relay is alone there.
        owner: the relay's name in cursors and in its group; None: a new `process_name`.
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
    maker = KafkaShardFactory(
        config,
        journal,
        owner,
        brokers,
        shards,
        runtime,
        until_caught_up=until_caught_up,
        membership=membership,
        observer=observer,
    )
    settings = InstanceSettings(
        journal,
        shards,
        alone=membership is None,
        until_caught_up=until_caught_up,
        stall_ms=config.relay.stall_ms,
    )
    purger = _purger(config, journal, brokers, runtime)
    if membership is not None:
        return RelayInstance(settings, membership, maker, runtime, purger)
    alone = StandaloneMembership(
        shards,
        lambda: None if given else require_no_running_relays(config, journal, brokers),
        runtime,
    )
    return RelayInstance(settings, alone, maker, runtime, purger)


def _purger(
    config: Config, journal: str, brokers: Brokers, runtime: ThreadRuntime
) -> OutboxPurger | None:
    if open_outbox(config, journal) is None:
        return None
    published = partial(published_by_all, config, journal, brokers)
    return OutboxPurger(partial(open_outbox, config, journal), published, runtime)


def process_name() -> str:
    """This process as cursors and the group name it; no other has the same."""
    return f"{socket.gethostname()}/{os.getpid()}/{secrets.token_hex(4)}"


def require_no_running_relays(config: Config, journal: str, brokers: Brokers) -> None:
    """Return once the group of relays is empty.

    A relay that was killed stays a member until its session has timed out: so long it is waited.

    Raises:
        FencedError: relays run for this journal.
    """
    group = RelayGroup(brokers.settings, relay_group_name(config.app, journal))
    session_s = config.relay.session_timeout_ms / 1000 + _LEAVE_MARGIN_S
    began = changed = time.monotonic()
    before: Sequence[GroupMember] | None = None
    while True:
        asked = time.monotonic()  # a slow answer tells of the past
        if (members := group.members()) == []:
            return
        if members != before:  # a rebalance begins every session anew, that of a dead member too
            before, changed = members, time.monotonic()
        if (members and asked > changed + session_s) or asked > began + session_s + _REBALANCE_S:
            names = ", ".join(member.owner for member in members or ()) or "unknown ones"
            raise FencedError(
                f"journal {journal}: relays are running for it: {names}",
                "stop them first; `bridge status` shows how far they have published",
                code="relays-running",
            )
        time.sleep(_LEAVE_PAUSE_S)
