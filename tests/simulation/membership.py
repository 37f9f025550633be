"""Membership of one simulated relay; see `bridge.kafka.consume.membership.GroupMembership`."""

from collections.abc import Callable, Collection

from bridge.errors import UnavailableError
from bridge.relay.shard.runtime import Inbox, Runtime
from tests.doubles.kafka.broker import BrokerError
from tests.simulation.coordinator import Coordinator, UnknownMemberError

__all__ = ["SESSION_MS", "SimMembership"]

Revoked = Callable[[Collection[int]], None]

SESSION_MS = 6_000.0
_HEARTBEAT_MS = 500.0
_ROUND_PAUSE_MS = 20.0
_JOIN_LIMIT_MS = 30_000.0
_SETTLE_LIMIT_MS = 10_000.0


class SimMembership:
    """Joins the group, sends heartbeats, and applies each round's assignment.

    As in the real client, a separate task talks to the coordinator, and its result takes effect
    when the relay polls. Until then the task joins no further round.

    Args:
        owner: this relay's name in cursors.
        call: performs a request, or raises BrokerError for a network fault.
    """

    def __init__(
        self,
        coordinator: Coordinator,
        owner: str,
        call: Callable[[Callable[[], object]], object],
        runtime: Runtime,
        session_ms: float = SESSION_MS,
    ) -> None:
        self._coordinator = coordinator
        self._owner = owner
        self._call = call
        self._runtime = runtime
        self._session_ms = session_ms
        self._news: Inbox[tuple[frozenset[int]]] = runtime.inbox()
        self._done: Inbox[bool] = runtime.inbox()
        self._number: int | None = None
        self._untold = 0
        self._rejoining = True
        self._left = self._joined = False
        self._join_until_ms = 0.0
        self.assigned: frozenset[int] = frozenset()

    def join(self, revoked: Revoked) -> None:
        self._revoked = revoked
        self._join_until_ms = self._runtime.clock_ms() + _JOIN_LIMIT_MS
        self._runtime.spawn("group", self._serve)

    def poll(self, wait_ms: float) -> None:
        for given in self._news.get(wait_ms) or ():
            gone = self.assigned - given
            self.assigned -= gone
            if gone:
                self._revoked(gone)
                self._rejoining = True
            self.assigned |= given
            self._joined = True
            self._untold -= 1
            self._done.put(True)
        if not self._joined and self._runtime.clock_ms() > self._join_until_ms:
            raise UnavailableError("the group did not admit this relay", "see the brokers")

    def holds(self, shard: int) -> bool:
        deadline_ms = self._runtime.clock_ms() + _SETTLE_LIMIT_MS
        while (members := self._members()) is None:
            if self._runtime.clock_ms() > deadline_ms:
                raise UnavailableError("the group is being rebalanced", "it is retried")
            self._runtime.pause(_ROUND_PAUSE_MS)
        return any(owner == self._owner and shard in shards for owner, shards in members)

    def has_others(self) -> bool:
        try:
            return any(owner != self._owner for owner, _ in self._members() or ())
        except UnavailableError:
            return False

    def close(self) -> None:
        self._left = True
        gone, self.assigned = self.assigned, frozenset()
        if gone:
            self._revoked(gone)
        number = self._number
        if number is not None:
            try:
                self._call(lambda: self._coordinator.leave(number))
            except BrokerError:
                return  # the coordinator is not notified; the session will time out

    def _members(self) -> list[tuple[str, frozenset[int]]] | None:
        try:
            return self._request(self._coordinator.describe)
        except BrokerError as e:
            raise UnavailableError(f"describing the group: {e.name}", "see the brokers") from e

    def _serve(self) -> None:
        while not self._left:
            try:
                if self._rejoining and not self._untold:
                    self._take_part()
                else:
                    self._done.get(_HEARTBEAT_MS)
                    self._show_life()
            except UnknownMemberError:
                self._number = None
                self._rejoining = True
                self._deliver(frozenset())
            except BrokerError:
                self._runtime.pause(_ROUND_PAUSE_MS)

    def _take_part(self) -> None:
        known, owned = self._number, self.assigned
        self._number = number = self._request(
            lambda: self._coordinator.join(known, self._owner, self._session_ms, owned)
        )
        while (given := self._request(lambda: self._coordinator.given(number))) is None:
            self._runtime.pause(_ROUND_PAUSE_MS)
            if self._request(lambda: self._coordinator.heartbeat(number)):
                return  # another round has begun
        self._rejoining = False
        self._deliver(given)

    def _show_life(self) -> None:
        number = self._number
        if number is None or self._left:
            return
        if self._request(lambda: self._coordinator.heartbeat(number)):
            self._rejoining = True  # never back: `poll` may have set it meanwhile

    def _deliver(self, given: frozenset[int]) -> None:
        self._untold += 1
        self._news.put((given,))

    def _request[T](self, request: Callable[[], T]) -> T:
        answer: list[T] = []
        self._call(lambda: answer.append(request()))
        return answer[0]
