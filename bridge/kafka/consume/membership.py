"""The consumer group that assigns shards to relays: the owner of partition s runs shard s.

The group only provides fast assignment. Fencing by transactional id is what makes two owners of a
shard harmless.
"""

import time
from collections.abc import Callable, Collection, Sequence
from concurrent import futures
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from confluent_kafka import (
    Consumer,
    ConsumerGroupState,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient
from tenacity import wait_exponential

from bridge.errors import BridgeError
from bridge.kafka.acl.errors import AclError
from bridge.kafka.client.admin_calls import (
    CALL_TIMEOUT_S,
    COORDINATOR_TIMEOUT_S,
    BrokerWait,
    await_result,
)
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.errors import kafka_errors, outage, to_bridge_error
from bridge.kafka.client.lifecycle import create_client, in_background
from bridge.kafka.client.settings import KafkaSettings
from bridge.logs import get_logger
from bridge.logs.rate_limit import LogRateLimiter
from bridge.retry import attempts

__all__ = ["GroupInspector", "GroupMember", "GroupMembership", "relay_group_name"]

_log = get_logger("bridge.kafka")


_SETTLE_S = 10.0
"""How long an ownership check waits for a rebalance to finish."""

_SETTLE_PAUSE = wait_exponential(multiplier=0.01, max=0.2)
_JOIN_LIMIT_S = 30.0
_LEAVE_LIMIT_S = 5.0
_DISOWNED_S = 3.0
"""How long the client may keep a shard that the coordinator denies. A heartbeat reveals the loss
much sooner, unless it goes to a former coordinator."""

_QUIET_S = 30.0

Revoked = Callable[[Collection[int]], None]


def relay_group_name(app: str, journal: str) -> str:
    """Return the group id of a journal's relays."""
    return f"{app}--{journal}--relay"


@dataclass(frozen=True, slots=True)
class GroupMember:
    """A member of the group.

    Attributes:
        owner: the relay's name in cursors.
        shards: its assignment; empty for a standby.
        partitions: the same with the topics, which differ in the group of a projection.
    """

    owner: str
    shards: tuple[int, ...]
    partitions: tuple[tuple[str, int], ...] = ()


class GroupInspector:
    """Describes a consumer group without joining it."""

    def __init__(self, settings: KafkaSettings, name: str) -> None:
        self._settings = settings
        self._admin: AdminClient | None = None
        self.name = name

    def members(self) -> Sequence[GroupMember] | None:
        """Return all members; None during a rebalance or a change of coordinator.

        Raises:
            UnavailableError: the brokers cannot be queried.
        """
        if (admin := self._admin) is None:  # a client is falsy while its queue is empty
            admin = self._admin = create_client(AdminClient, self._settings.administrator())
        try:
            admin.poll(0)
            request = admin.describe_consumer_groups(
                [self.name], request_timeout=COORDINATOR_TIMEOUT_S
            )
            found: Any = await_result(request[self.name], CALL_TIMEOUT_S, settings=self._settings)
        except BridgeError:
            self._admin = None
            raise
        except KafkaException as e:
            self._admin = None  # it would keep querying the former coordinator
            if e.args[0].code() in _COORDINATOR_CHANGING:
                return None
            raise to_bridge_error(e, f"describing group {self.name}") from e
        finally:
            del admin  # the error holds this frame, and may be kept for long
        if found.state in _REBALANCING:
            return None
        return [_member(member) for member in found.members]

    def topics(self) -> Collection[str] | None:
        """Return the topics that the members own; None if `members` does not know them."""
        members = self.members()
        return None if members is None else {t for member in members for t, _ in member.partitions}

    def total_offsets(self, partitions: Collection[tuple[str, int]]) -> int:
        """Return the sum of the group's offsets in these partitions.

        Raises:
            UnavailableError: the brokers cannot be queried.
        """
        if not partitions:
            return 0
        admin = create_client(AdminClient, self._settings.administrator())
        wanted = ConsumerGroupTopicPartitions(self.name, [TopicPartition(*tp) for tp in partitions])
        try:
            with kafka_errors(f"reading the offsets of group {self.name}"):
                request = admin.list_consumer_group_offsets(
                    [wanted], request_timeout=CALL_TIMEOUT_S
                )
                found: Any = await_result(
                    request[self.name], CALL_TIMEOUT_S, settings=self._settings
                )
        finally:
            del admin  # the error holds this frame, and may be kept for long
        return sum(max(0, tp.offset) for tp in found.topic_partitions)

    def holds(self, owner: str, shard: int) -> bool:
        """Return whether the shard is assigned to `owner`; see `settled_members`."""
        members = self.settled_members()
        held = any(member.owner == owner and shard in member.shards for member in members)
        if not held:  # a former coordinator may have responded
            self._admin = None
        return held

    def settled_members(self) -> Sequence[GroupMember]:
        """Return all members, waiting for a rebalance to finish.

        Raises:
            UnavailableError: the rebalance does not finish, or the brokers cannot be queried.
        """
        deadline = Deadline(_SETTLE_S)
        for _ in attempts(deadline, _SETTLE_PAUSE):
            if (members := self.members()) is not None:
                return members
        raise outage(
            f"group {self.name} has been rebalancing for {deadline.elapsed_s:.0f} s",
            "check whether its members keep restarting",
        )


class GroupMembership:
    """One relay's membership. Only `holds` may be called from other threads.

    Args:
        topic: the cursor topic.
        owner: this relay's name in cursors.
        session_timeout_ms: a member's shards are reassigned after this time without a heartbeat.
    """

    def __init__(
        self, settings: KafkaSettings, group: str, topic: str, owner: str, session_timeout_ms: int
    ) -> None:
        self._properties = partial(settings.group_member, group, owner, session_timeout_ms)
        self._settings = settings
        self._owner = owner
        self._group = GroupInspector(settings, group)
        self._topic = topic
        self._consumer: Consumer | None = None
        self._revoked: Revoked = _not_joined
        self._joined = False
        self._join_until = 0.0
        self._rejoining: BrokerWait | None = None
        self._disowned: Deadline | None = None
        self._error: BridgeError | None = None
        self._log_limiter = LogRateLimiter(_QUIET_S)
        self.assigned: frozenset[int] = frozenset()

    def join(self, revoked: Revoked) -> None:
        """Join the group.

        Args:
            revoked: called by `poll` and `close` with shards that are reassigned once it returns.
        """
        self._revoked = revoked
        self._join_until = time.monotonic() + _JOIN_LIMIT_S
        self._consumer = create_client(Consumer, self._properties())  # with the known brokers
        self._consumer.subscribe(
            [self._topic],
            on_assign=self._on_assign,
            on_revoke=self._on_revoke,
            on_lost=self._on_lost,
        )

    def poll(self, wait_ms: float) -> None:
        """Keep the membership alive, and process rebalances.

        Raises:
            UnavailableError: the relay could not join within 30 s.
            AclError: it may not join the group.
            SetupError: it has lost its session, and the brokers refuse a new connection.
        """
        if (disowned := self._disowned) is not None and disowned.expired:
            self._rejoin()
        message = self._live().poll(wait_ms / 1000)
        if message is not None and message.error() is not None:
            self._error = to_bridge_error(
                KafkaException(message.error()), f"joining group {self._group.name}"
            )
            if self._log_limiter.due(self._error.what):
                error = self._error
                _log.warning("group_trouble", error=error.what, hint=error.hint, code=error.code)
        if self._rejoining is not None and self._rejoining.is_over():
            self._rejoining = BrokerWait(CALL_TIMEOUT_S, self._settings)  # to diagnose it again
        denied = isinstance(self._error, AclError)
        if not self._joined and (denied or time.monotonic() > self._join_until):
            raise self._error or outage(f"group {self._group.name} did not admit this relay")

    def holds(self, shard: int) -> bool:
        """Query the coordinator whether the shard is assigned to this relay; thread-safe.

        `assigned` can be out of date, for example in a process that was frozen.

        Raises:
            UnavailableError: the assignment is unknown at the moment.
        """
        held = self._group.holds(self._owner, shard)
        if shard in self.assigned:
            self._disowned = None if held else self._disowned or Deadline(_DISOWNED_S)
        return held

    def has_others(self) -> bool:
        """Return whether other relays are in the group; False if that is unknown."""
        try:
            members = self._group.members() or ()
        except BridgeError:
            return False
        return any(member.owner != self._owner for member in members)

    def close(self) -> None:
        """Leave the group, so that the shards are reassigned at once."""
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            # The client's close() has no limit. If it is abandoned, the session times out instead.
            closing = in_background(partial(_leave, consumer, idle=not self.assigned))
            if futures.wait([closing], _LEAVE_LIMIT_S).done:
                closing.result()

    def _rejoin(self) -> None:
        """Give up all shards, and join again with a new client."""
        former, gone = self._live(), self.assigned
        _log.warning("rejoining", shards=sorted(gone))
        self.assigned, self._disowned = frozenset(), None
        self._revoked(gone)
        self.join(self._revoked)
        in_background(partial(_leave, former, idle=False))

    def _is_replaced(self, consumer: Consumer) -> bool:
        return self._consumer is not None and consumer is not self._consumer

    # Nothing may be raised in these callbacks: the client would run its other callbacks first, and
    # their errors would hide it.

    def _on_assign(self, consumer: Consumer, added: list[TopicPartition]) -> None:
        try:
            consumer.incremental_assign(added)
        except KafkaException as e:  # the assignment is outdated, and a new one will follow
            _log.warning("assignment_outdated", error=str(e))
            return
        if self._is_replaced(consumer):
            return
        self._joined, self._error, self._rejoining, self._disowned = True, None, None, None
        self.assigned |= _numbers(added)
        with suppress(KafkaException):
            consumer.pause(added)  # only the membership counts; cursors are read elsewhere

    def _on_lost(self, consumer: Consumer, gone: list[TopicPartition]) -> None:
        if not self._is_replaced(consumer):
            self._rejoining = BrokerWait(CALL_TIMEOUT_S, self._settings)
        self._on_revoke(consumer, gone)

    def _on_revoke(self, consumer: Consumer, gone: list[TopicPartition]) -> None:
        """Stop shards that are being reassigned, or already were."""
        if gone and not self._is_replaced(consumer):
            self.assigned, self._disowned = self.assigned - _numbers(gone), None
            self._revoked(_numbers(gone))
        with suppress(KafkaException):  # after a session time-out there may be nothing to unassign
            consumer.incremental_unassign(gone)

    def _live(self) -> Consumer:
        if self._consumer is None:
            raise RuntimeError("the group was not joined")
        return self._consumer


_COORDINATOR_CHANGING = (
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.NOT_COORDINATOR,
)

_REBALANCING = (
    ConsumerGroupState.PREPARING_REBALANCING,
    ConsumerGroupState.COMPLETING_REBALANCING,
    ConsumerGroupState.UNKNOWN,
)


def _leave(consumer: Consumer, *, idle: bool) -> None:
    # Without an assignment, close() alone sends no LeaveGroup (librdkafka 2.16, cooperative
    # protocol), and the group would wait for this member until its session times out.
    if idle:
        with suppress(KafkaException):
            consumer.unsubscribe()
    consumer.close()


def _member(found: Any) -> GroupMember:
    assigned = sorted((tp.topic, tp.partition) for tp in found.assignment.topic_partitions)
    return GroupMember(found.client_id, tuple(shard for _, shard in assigned), tuple(assigned))


def _numbers(partitions: list[TopicPartition]) -> frozenset[int]:
    return frozenset(tp.partition for tp in partitions)


def _not_joined(_gone: Collection[int]) -> None:
    raise RuntimeError("the group was not joined")
