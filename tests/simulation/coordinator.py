"""The coordinator of the relays' group: members, sessions, rounds of a cooperative rebalance."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from random import Random

__all__ = ["Coordinator", "UnknownMemberError"]


class UnknownMemberError(Exception):
    """Its session has timed out, or it was never a member."""


@dataclass(slots=True)
class _Member:
    owner: str
    session_ms: float
    seen_ms: float
    owned: frozenset[int]
    given: frozenset[int] = frozenset()
    joined: bool = True


class Coordinator:
    """Assigns `shards` shards as Kafka does with the classic protocol and a sticky assignor.

    A shard that moves is first revoked from its owner, and assigned in the round that the owner
    starts afterwards. Time passes only through `advance`.

    Args:
        rng: decides how `mix` shuffles the shards.
        require_reachable: raises an error while the brokers are down.
    """

    def __init__(self, shards: int, rng: Random, require_reachable: Callable[[], None]) -> None:
        self._shards = shards
        self._rng = rng
        self._require_reachable = require_reachable
        self._now_ms = 0.0
        self._members: dict[int, _Member] = {}
        self._ids = 0
        self._settled = True
        self._mixing = False

    def advance(self, ms: float) -> None:
        """Advance the session timers, unless the brokers are down."""
        self._now_ms += ms
        for number, member in list(self._members.items()):
            if self._now_ms - member.seen_ms > member.session_ms:
                self._remove(number)

    def mix(self) -> None:
        """Start a round that reassigns shards."""
        self._mixing = True
        self._begin_round()

    # --- requests of members ---

    def join(self, number: int | None, owner: str, session_ms: float, owned: frozenset[int]) -> int:
        """Take part in the round, or begin one; the result is the member's number.

        Args:
            number: None: it is new, or has forgotten who it was.
            owned: shards that it runs and may keep.
        """
        self._require_reachable()
        if number is None:
            self._ids += 1
            number = self._ids
            self._members[number] = _Member(owner, session_ms, self._now_ms, frozenset())
        member = self._seen(number)
        if self._settled:
            self._begin_round()
        # A shard that it has lost may have a new owner, so only its last assignment counts.
        member.owned, member.joined = owned & member.given, True
        self._end_round()
        return number

    def given(self, number: int) -> frozenset[int] | None:
        """Return a member's shards; None during a round."""
        self._require_reachable()
        member = self._seen(number)
        return member.given if self._settled else None

    def heartbeat(self, number: int) -> bool:
        """Return whether the member must rejoin for a new round."""
        self._require_reachable()
        return not self._seen(number).joined

    def leave(self, number: int) -> None:
        """Remove a member; its shards are reassigned at once."""
        self._require_reachable()
        if number in self._members:
            self._remove(number)

    def describe(self) -> list[tuple[str, frozenset[int]]] | None:
        """Return the owners and their shards; None during a round."""
        self._require_reachable()
        if not self._settled:
            return None
        return [(member.owner, member.given) for member in self._members.values()]

    # --- rounds -----------------------------------------------------------------------------

    def _seen(self, number: int) -> _Member:
        if number not in self._members:
            raise UnknownMemberError
        member = self._members[number]
        member.seen_ms = self._now_ms
        return member

    def _remove(self, number: int) -> None:
        del self._members[number]
        if self._settled:
            self._begin_round()
        self._end_round()

    def _begin_round(self) -> None:
        self._settled = False
        for member in self._members.values():
            member.joined = False

    def _end_round(self) -> None:
        if not all(member.joined for member in self._members.values()):
            return
        owners = {shard: n for n, member in self._members.items() for shard in member.owned}
        wanted = self._wanted(owners)
        for number, member in self._members.items():
            member.given = frozenset(
                shard
                for shard, who in wanted.items()
                if who == number and owners.get(shard, number) == number
            )
            member.owned = frozenset()
        self._settled = True

    def _wanted(self, owners: Mapping[int, int]) -> dict[int, int]:
        """Return the target assignment: even, with the fewest moves."""
        numbers = list(self._members)
        if not numbers:
            return {}
        if self._mixing:
            self._mixing = False
            self._rng.shuffle(numbers)
            return {shard: numbers[shard % len(numbers)] for shard in range(self._shards)}
        numbers.sort(key=lambda n: (-sum(owner == n for owner in owners.values()), n))
        least, with_one_more = divmod(self._shards, len(numbers))
        room = {n: least + (i < with_one_more) for i, n in enumerate(numbers)}
        wanted: dict[int, int] = {}
        for shard in sorted(range(self._shards), key=lambda shard: shard not in owners):
            owner = owners.get(shard)
            if owner is None or not room[owner]:
                owner = next(n for n in numbers if room[n])
            room[owner] -= 1
            wanted[shard] = owner
        return wanted
