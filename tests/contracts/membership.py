"""Contract tests for the relays' group membership, on Kafka and in the simulation."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterator, Set
from contextlib import suppress
from typing import Protocol

import pytest

from bridge.errors import UnavailableError
from bridge.relay.process.instance import Membership
from bridge.relay.shard.runtime import Runtime

__all__ = ["SHARDS", "GroupSubject", "MembershipContract", "QueryableMembership"]

SHARDS = 2

_ALL = frozenset(range(SHARDS))
_ENDLESS_SESSION_MS = 600_000
_SHORT_SESSION_MS = 2_000
_POLL_MS = 20.0
_LETTING_GO_MS = 1_000.0


class QueryableMembership(Membership, Protocol):
    """Adds the query that a shard's relay runs before it fences another producer."""

    def holds(self, shard: int) -> bool: ...


class GroupSubject(ABC):
    """A group over `SHARDS` shards.

    Attributes:
        runtime: the runtime in which the members run.
        changes: shard assignments and revocations, in the order in which they happened.
    """

    def __init__(self, runtime: Runtime) -> None:
        self.runtime = runtime
        self.changes: list[tuple[str, str, int]] = []
        self._members: list[_Member] = []

    @abstractmethod
    def membership(self, owner: str, session_ms: int) -> QueryableMembership:
        """Return a membership that has not joined yet."""

    @abstractmethod
    def owners(self) -> Set[str] | None:
        """Return the members, or None during a rebalance."""

    @abstractmethod
    def cut_off(self, owner: str) -> None:
        """Drop all further requests from a member to the group."""

    @abstractmethod
    def until(self, predicate: Callable[[], object], what: str) -> None:
        """Wait for a condition, for far less time than the longest session timeout."""

    def joined(self, owner: str, session_ms: int = _ENDLESS_SESSION_MS) -> _Member:
        """Return a member that runs in its own task."""
        self._members.append(_Member(self, owner, self.membership(owner, session_ms)))
        return self._members[-1]

    def until_balanced(self, *members: _Member) -> None:
        """Wait until the members own all shards, spread as evenly as possible."""

        def shared() -> bool:
            parts = [member.shards for member in members]
            even = max(map(len, parts)) - min(map(len, parts)) <= 1
            return even and sorted(shard for part in parts for shard in part) == sorted(_ALL)

        self.until(shared, "the shards are shared out")

    def until_members(self, *owners: str) -> None:
        """Wait until the group is stable with exactly these members."""
        self.until(lambda: self.owners() == set(owners), f"the members are {owners}")

    def ask[T](self, question: Callable[[], T]) -> T:
        """Run a blocking query and return its result; retry while the result is unknown."""
        answers: list[T] = []

        def run() -> None:
            while not answers:
                with suppress(UnavailableError):
                    answers.append(question())

        self.runtime.spawn("question", run)
        self.until(lambda: answers, "an answer")
        return answers[0]

    def close(self) -> None:
        """Remove all members from the group."""
        for member in self._members:
            member.leave()


class _Member:
    """Polls like a relay, and is slow to release a shard."""

    def __init__(self, group: GroupSubject, owner: str, membership: QueryableMembership) -> None:
        self._group = group
        self._owner = owner
        self._leaving = self._left = False
        self.membership = membership
        self.shards: frozenset[int] = frozenset()
        group.runtime.spawn(owner, self._serve)

    def holds(self) -> Set[int]:
        """Return the member's shards according to the group."""
        return self._group.ask(lambda: set(filter(self.membership.holds, _ALL)))

    def leave(self) -> None:
        self._leaving = True
        self._group.until(lambda: self._left, f"{self._owner} has left")

    def _serve(self) -> None:
        self.membership.join(self._release)
        while not self._leaving:
            self.membership.poll(_POLL_MS)
            self._note("got", self.membership.assigned - self.shards)
            self.shards = self.membership.assigned
        self.membership.close()
        self._left = True

    def _release(self, shards: Collection[int]) -> None:
        if not self._leaving:
            self._group.runtime.pause(_LETTING_GO_MS)
        self._note("gave up", shards)
        self.shards -= set(shards)

    def _note(self, change: str, shards: Collection[int]) -> None:
        self._group.changes.extend((self._owner, change, shard) for shard in sorted(shards))


class MembershipContract:
    """Subclasses provide the fixture `group`."""

    @pytest.fixture(autouse=True)
    def _members_leave(self, group: GroupSubject) -> Iterator[None]:
        yield
        group.close()

    def test_a_single_member_owns_every_shard(self, group: GroupSubject) -> None:
        only = group.joined("only")
        group.until_balanced(only)
        assert only.holds() == _ALL
        assert not group.ask(only.membership.has_others)

    def test_a_rebalance_moves_only_the_necessary_shards_and_only_after_release(
        self, group: GroupSubject
    ) -> None:
        first = group.joined("first")
        group.until_balanced(first)
        second = group.joined("second")
        group.until_balanced(first, second)
        (moved,) = second.shards
        assert group.changes[SHARDS:] == [("first", "gave up", moved), ("second", "got", moved)]
        assert (first.holds(), second.holds()) == (_ALL - {moved}, {moved})

    def test_a_surplus_member_stands_by_until_another_leaves(self, group: GroupSubject) -> None:
        first, second = group.joined("first"), group.joined("second")
        group.until_balanced(first, second)
        before, (freed,) = len(group.changes), first.shards
        standby = group.joined("standby")
        group.until_members("first", "second", "standby")
        group.until(lambda: group.ask(standby.membership.has_others), "it sees the others")
        assert standby.holds() == set()
        first.leave()
        group.until_balanced(second, standby)
        assert group.changes[before] == ("first", "gave up", freed)
        assert (len(second.holds()), len(standby.holds())) == (1, 1)

    def test_a_silent_member_loses_its_shards_when_its_session_expires(
        self, group: GroupSubject
    ) -> None:
        silent, other = group.joined("silent", _SHORT_SESSION_MS), group.joined("other")
        group.until_balanced(silent, other)
        group.cut_off("silent")
        group.until_balanced(other)
        assert other.holds() == _ALL
        group.until_members("other")
