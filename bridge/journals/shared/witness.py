"""What all adapters share about telling a journal's database from an old copy of it."""

import secrets
from collections.abc import Mapping
from dataclasses import replace

from bridge.core.model.cursor import JournalIdentity
from bridge.errors import OperatorError, UnavailableError

__all__ = [
    "REANCHOR",
    "mismatch",
    "new_token",
    "renewed",
    "require_same",
]


REANCHOR = (
    "stop the relays and run `bridge cursors reanchor`: it says how journal and topics differ, and "
    "lets relays go on from there; after `pg_upgrade` add --same-history"
)
"""What to do when a journal's database is not what it was."""


def new_token() -> str:
    """A witness that nobody else will ever write."""
    return secrets.token_hex(16)


def _witness_keys(shard: int) -> tuple[str, str]:
    """Under what a shard keeps its witness, and the one before; each shard renews its own."""
    name = "witness" if shard == 0 else f"witness-{shard}"
    return name, f"{name}_previous"


def require_same(
    relay: tuple[str, str], named: JournalIdentity, found: JournalIdentity, witnesses: set[str]
) -> None:
    """Compare the identity that a cursor names with what the database says of itself.

    Args:
        relay: (app, journal), for the error.
        named: as in the cursor.
        found: as in the database, its witness aside.
        witnesses: the valid witnesses found in the database; any shard's proves its past.

    Raises:
        OperatorError: it is another database, or one restored from a state before the cursor.
    """
    if named.system != found.system:
        raise mismatch(relay, _differs("system identifier", named.system, found.system))
    if named.timeline != found.timeline:
        raise mismatch(relay, _differs("timeline", named.timeline, found.timeline))
    if named.witness not in witnesses:
        raise mismatch(
            relay,
            "the witness that the cursor names is missing in bridge_state: the database was "
            "restored from a state before the cursor, or `bridge init` found rows that no relay "
            "has seen",
        )


def _kept_witness(identity: JournalIdentity, present: Mapping[str, str]) -> str | None:
    """The witness that must stay valid beside a fresh one; None: there is none yet.

    Args:
        identity: as the last committed cursor names it.
        present: key → witness, as in the database now.

    Raises:
        UnavailableError: another relay has renewed the witness twice since: this one is late, and
            must not overwrite what its successor's cursor names.
    """
    if identity.witness is not None and identity.witness not in present.values():
        raise UnavailableError(
            "the witness in bridge_state was replaced by another relay",
            "only one relay may run for a journal",
        )
    return identity.witness


def _standing_witness(
    identity: JournalIdentity, present: Mapping[str, str], shard: int
) -> str | None:
    """The witness that a relay takes over instead of writing a fresh one; None: it writes one.

    It takes over one that is not its own: it may have been overtaken without knowing, and the
    cursors of its successor name what is there; a fresh witness would drive one of them out.

    Args:
        identity: as the last committed cursor names it; without a witness before the first cursor.
        present: key → witness, as in the database now.
    """
    newest, before = _witness_keys(shard)
    overtaken = identity.witness in (None, present.get(before))
    return present.get(newest) if overtaken else None


def renewed(
    identity: JournalIdentity, present: Mapping[str, str], shard: int, token: str
) -> tuple[JournalIdentity, Mapping[str, str]]:
    """The identity with its next witness, and what has to be written for that.

    Args:
        identity: as the last committed cursor names it; without a witness before the first cursor.
        present: key → witness, as in the database now.
        token: a fresh witness.

    Raises:
        UnavailableError: see `_kept_witness`.
    """
    if found := _standing_witness(identity, present, shard):
        return replace(identity, witness=found), {}
    previous = _kept_witness(identity, present)
    newest, before = _witness_keys(shard)
    further = {} if previous is None else {before: previous}
    return replace(identity, witness=token), {newest: token, **further}


def mismatch(relay: tuple[str, str], why: str) -> OperatorError:
    """The error of a journal that is not the database of its cursor; `relay`: (app, journal)."""
    app, journal = relay
    return OperatorError(
        f"journal {journal} of app {app} is not the database of its cursor: {why}",
        REANCHOR,
        code="database-changed",
    )


def _differs(what: str, named: object, found: object) -> str:
    return f"{what} is {found}, the cursor was written for {named}"
