"""Detect that a journal's database was replaced, or restored to a state before the cursor.

A restored copy can have the same system identifier and timeline, and new writes can take it past
the cursor. So each shard periodically writes a random token, the witness, into the database
and then commits it in its cursor. A copy from before that write lacks the token. The previous
witness stays valid as well, because the relay can crash between the write and the commit.

A new primary has another timeline. It is accepted if it has the witness, and its log provably
includes the position in the cursor's identity.

Django's `flush` replaces the witnesses with a marker. The marker stays until a cursor's witness is
renewed again, which happens only after a re-anchoring or a reset of the topics.
"""

import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import ClassVar

from bridge.core.model.cursor import JournalIdentity
from bridge.errors import BridgeError, OperatorError, UnavailableError
from bridge.journals.ports.state import KnowsUse, ReplicatedTable, StateTable

__all__ = [
    "AFTER_FLUSH",
    "FLUSHED",
    "FLUSHED_KEY",
    "IF_LOG_GAP",
    "NO_TIMELINE",
    "OWN_APP",
    "REANCHOR",
    "ExplainedProblem",
    "FlushedError",
    "FlushedProblem",
    "UnusedProblem",
    "Witness",
    "mismatch",
    "new_token",
    "require_same",
]

IF_LOG_GAP = "If reanchor reports a gap in the log, add `--drop-events` to give up its deleted rows"
REANCHOR = (
    "run `bridge cursors reanchor`: it reports how journal and topics differ, and lets relays "
    "resume. If you have emptied the journal on purpose, delete its topics or choose another `app` "
    "instead"
)
"""The hint for a database that no longer matches the cursor."""

_OR_UPGRADED = (
    f"run `bridge init`, then {REANCHOR}. After PostgreSQL's `pg_upgrade`, run `bridge init` and "
    "`bridge cursors reanchor --same-history` instead"
)

OWN_APP = "give this one an `app` of its own"

_UNUSED = (
    "no relay has run here since `bridge init`. The cursor in Kafka is from an earlier "
    "installation (before `bridge uninstall`, or in a database that was recreated or restored), or "
    "from another service with the same `app`"
)
# The other service comes first: a re-anchor would take its cursor, and stop its relays.
_IF_UNUSED = (
    "If another service has the same `app`, as when their databases have the same name, leave its "
    f"cursor alone, and {OWN_APP}. Otherwise run `bridge init`, then `bridge cursors reanchor`, "
    "which publishes the events that the topics lack. To start afresh instead, delete the "
    "journal's topics, including the internal ones"
)

NO_TIMELINE = 0
"""The timeline of a server that does not show it. Its table's `identity` checks the cursor."""

FLUSHED_KEY = "witness_flushed"
"""Key of the marker; an empty value clears it. The prefix lets every `StateTable` read it."""

FLUSHED = "it was emptied by `manage.py flush`"
"""The reason of a mismatch while the marker is set."""

AFTER_FLUSH = (
    "to keep the events, load a dump with `manage.py loaddata`, then run `bridge cursors "
    "reanchor`. To start empty, delete the journal's topics, including the internal ones, or "
    "choose another `app`. Start no projection before that"
)


class FlushedError(OperatorError):
    """Django's `flush` has emptied the journal, so a re-anchoring alone is no remedy."""


class _UnusedError(OperatorError):
    """The cursor belongs to another installation, which may be that of another service."""


class ExplainedProblem(str):
    """A result of `Witness.problem` whose remedy is `hint`, and not simply a re-anchoring."""

    __slots__ = ()
    hint: ClassVar[str]


class FlushedProblem(ExplainedProblem):
    """The description of a `FlushedError`, which `Witness.problem` returns in its place."""

    __slots__ = ()
    hint = AFTER_FLUSH


class UnusedProblem(ExplainedProblem):
    """No relay has run on this installation, so no cursor can be its own."""

    __slots__ = ()
    hint = _IF_UNUSED


def new_token() -> str:
    """Return a unique random token."""
    return secrets.token_hex(16)


@dataclass(frozen=True)
class Witness[Conn]:
    """Checks a database's identity against a cursor, and renews the witness of one shard."""

    table: StateTable[Conn]
    token: Callable[[], str] = new_token
    shard: int = 0

    def establish(self, conn: Conn, expected: JournalIdentity | None) -> JournalIdentity:
        """Verify and return the cursor's identity; without one, write a first witness.

        After a switch-over that lost nothing, the identity has the new primary's timeline.

        Raises:
            OperatorError: the cursor was written for another database, or for a later state.
        """
        if expected is None:
            return self._with_log(conn, self.renew(conn, self.table.identity(conn, None)))
        try:
            return self._verified(conn, expected)
        except BridgeError as e:
            if e.code != "database-changed" or not self._is_other_installation(conn, expected):
                raise
            # A mismatch reads "subject: finding: presumed cause". Only the cause is another one.
            finding = ": ".join(e.what.split(": ")[:2])
            raise _UnusedError(f"{finding}; {_UNUSED}", _IF_UNUSED, code=e.code) from e

    def _is_other_installation(self, conn: Conn, expected: JournalIdentity) -> bool:
        stored = self.table.read(conn)
        if stored.get(FLUSHED_KEY) or expected.witness in _witnesses(stored):
            return False
        return isinstance(self.table, KnowsUse) and self.table.is_unused(conn)

    def _verified(self, conn: Conn, expected: JournalIdentity) -> JournalIdentity:
        found = self.table.identity(conn, expected)
        if found.system == expected.system and found.timeline != expected.timeline:
            expected = self._after_switch_over(conn, expected, found.timeline)
        stored = self.table.read(conn)
        if stored.get(FLUSHED_KEY) and expected.witness not in _witnesses(stored):
            error = mismatch(self.table.relay, FLUSHED)
            raise FlushedError(error.what, AFTER_FLUSH, code=error.code)
        require_same(self.table.relay, expected, found, _witnesses(stored))
        return self._with_log(conn, expected)

    def problem(self, conn: Conn, expected: JournalIdentity) -> str | None:
        """Return why the database does not match the cursor's identity; None if it does."""
        try:
            self.establish(conn, expected)
        except FlushedError as e:
            return FlushedProblem(e.what)
        except _UnusedError as e:
            return UnusedProblem(e.what)
        except OperatorError as e:
            return e.what
        return None

    def renew(self, conn: Conn, committed: JournalIdentity) -> JournalIdentity:
        """Write a new witness and return the identity with it; `committed` stays valid.

        Raises:
            UnavailableError: another relay has renewed the witness twice since `committed`. This
                relay is a zombie, and must not overwrite the witness in its successor's cursor.
        """
        newest = "witness" if self.shard == 0 else f"witness-{self.shard}"
        previous = f"{newest}_previous"
        token = current = self.token()

        def change(stored: Mapping[str, str]) -> Mapping[str, str]:
            nonlocal current
            if _is_superseded(committed.witness, stored.get(newest), stored.get(previous)):
                # Adopt the newer witness. This relay may have been replaced without knowing, and a
                # new token would evict one that its successor's cursor names.
                current = stored[newest]
                return {}
            current = token
            if committed.witness is None:
                return {newest: token}
            if committed.witness not in _witnesses(stored):
                raise UnavailableError(
                    "the witness in bridge_state was replaced by another relay",
                    "only one relay may run for a journal",
                )
            cleared = {FLUSHED_KEY: ""} if stored.get(FLUSHED_KEY) else {}
            # In this order: without atomic updates, a crash in between keeps the cursor valid.
            return {previous: committed.witness, newest: token, **cleared}

        self.table.update(conn, change)
        return replace(committed, witness=current)

    def was_committed(self, conn: Conn) -> bool:
        """Return whether a witness was renewed, which needs one that a cursor has named."""
        return any(key.endswith("_previous") for key in self.table.read(conn))

    def _with_log(self, conn: Conn, identity: JournalIdentity) -> JournalIdentity:
        """Add the current log position to an identity that has none: it includes all so far."""
        if identity.log is None and isinstance(self.table, ReplicatedTable):
            return replace(identity, log=self.table.log_position(conn))
        return identity

    def _after_switch_over(
        self, conn: Conn, expected: JournalIdentity, timeline: int
    ) -> JournalIdentity:
        """Return the identity on a new primary, if that provably has all that the cursor covers."""
        if NO_TIMELINE in (timeline, expected.timeline) and isinstance(self.table, ReplicatedTable):
            return replace(expected, timeline=timeline, log=None)  # the log has another format now
        why: str | None = "the cursor has no log position by which to check the new server"
        if expected.log is not None and isinstance(self.table, ReplicatedTable):
            why = self.table.missing_log(conn, expected.timeline, expected.log)
        if why is not None:
            change = f"timeline is {timeline}, the cursor was written for {expected.timeline}"
            raise mismatch(self.table.relay, f"{change}, and {why}")
        return replace(expected, timeline=timeline)


def require_same(
    relay: tuple[str, str], expected: JournalIdentity, found: JournalIdentity, witnesses: set[str]
) -> None:
    """Raise `OperatorError` unless the database has the cursor's identity.

    Args:
        witnesses: those of all shards; any of them proves that the database has its past.
    """
    for name, theirs, ours in (
        ("system identifier", found.system, expected.system),
        ("timeline", found.timeline, expected.timeline),
    ):
        if theirs != ours:
            raise mismatch(relay, f"{name} is {theirs}, the cursor was written for {ours}")
    if expected.witness not in witnesses:
        raise mismatch(
            relay,
            "the witness that the cursor names is missing in bridge_state: the database was "
            "restored from a state before the cursor, or `bridge init` found rows that no relay "
            "has seen",
        )


def mismatch(relay: tuple[str, str], why: str, hint: str = _OR_UPGRADED) -> OperatorError:
    """Return the error for a database that does not match the cursor of (app, journal)."""
    app, journal = relay
    return OperatorError(
        f"journal {journal} of app {app} is not the database of its cursor: {why}",
        hint,
        code="database-changed",
    )


def _is_superseded(committed: str | None, newest: str | None, previous: str | None) -> bool:
    return bool(newest) and committed in (None, previous)


def _witnesses(stored: Mapping[str, str]) -> set[str]:
    return {stored[key] for key in stored.keys() - {FLUSHED_KEY} if key.startswith("witness")}
