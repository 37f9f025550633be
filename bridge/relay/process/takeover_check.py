"""Checks, without writing or fencing, whether a relay could go on from the committed cursors."""

from collections.abc import Callable, Mapping
from contextlib import closing
from typing import Final

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import (
    BinlogPosition,
    GapsPosition,
    SequencePosition,
    WalPosition,
    WatermarkPosition,
    WindowPosition,
)
from bridge.core.plurals import count_of
from bridge.core.relay.resharding import unfinished
from bridge.errors import OperatorError, SetupError, UnavailableError
from bridge.journals.ports.health import JournalHealth
from bridge.journals.registry import open_health, open_installer
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.restores.witness import REANCHOR, ExplainedProblem
from bridge.kafka.admin.topics import cursor_topic_name
from bridge.kafka.client.brokers import Brokers, brokers_of
from bridge.kafka.factory import cursor_store, routing_of
from bridge.kafka.state.cursors import StableCursorStore
from bridge.records.routing import require_same_routing

__all__ = ["TakeoverCheck", "confirmed_mismatch", "installation_problem"]

_MAX_REREADS = 5
"""A relay renews its witness every few seconds, so two reads in a row soon find the same one."""

_ORDERINGS: Final[Mapping[type, tuple[str, ...]]] = {
    WindowPosition: ("snapshot",),
    SequencePosition: ("sequence",),
    GapsPosition: ("gaps", "counter"),
    WalPosition: ("wal",),
    BinlogPosition: ("binlog",),
    WatermarkPosition: ("watermark",),
}
"""The orderings that resume from each kind of position. A backfill precedes several."""


class TakeoverCheck:
    """Compares a configuration and its database with the cursors. Methods raise `BridgeError`."""

    def __init__(self, config: Config, journal: str, brokers: Brokers | None = None) -> None:
        self._config = config
        self._journal = journal
        brokers, topic = brokers or brokers_of(config), cursor_topic_name(config.app, journal)
        shards = range(brokers.topics.partition_count(topic))
        found = (StableCursorStore(brokers.settings, topic, shard).latest() for shard in shards)
        self._cursors = [cursor for cursor in found if cursor is not None and cursor.in_use]

    def require_configuration(self) -> None:
        """Require the cursors' number of shards, routing, format and ordering."""
        journal, shards = self._journal, self._config.relay.shards
        for cursor in self._cursors:
            if cursor.resharding is not None:
                raise unfinished(journal, cursor.resharding)
        for cursor in self._cursors:
            if cursor.shards != shards:
                counted = count_of(cursor.shards, "shard")
                raise OperatorError(
                    f"journal {journal} has {counted}, the configuration says "
                    f"relay.shards={shards}",
                    f"set relay.shards={cursor.shards}, or run `bridge cursors reshard --shards "
                    f"{shards}`",
                    code="shards-mismatch",
                )
            require_same_routing(cursor, routing_of(self._config, journal))
            fitting = _ORDERINGS.get(type(cursor.position))
            if fitting and self._config.journals[journal].effective_ordering not in fitting:
                raise wrong_ordering(journal, cursor.position)

    def require_installation(self) -> None:
        """Require that the journal can be read as it is configured."""
        if problem := installation_problem(self._config, self._journal):
            raise problem

    def require_database(self) -> None:
        """Require the database that the cursors name, or a proven successor."""
        with closing(open_health(self._config, self._journal)) as health:
            for cursor in self._cursors:
                latest = cursor_store(self._config, self._journal, cursor.shard).latest
                if problem := confirmed_mismatch(health, cursor, latest):
                    hint = f"check the journal's url; if it is right, {REANCHOR}"
                    if isinstance(problem, ExplainedProblem):
                        hint = f"check the journal's url. {problem.hint}"
                    raise OperatorError(problem, hint, code="database-changed")


def installation_problem(config: Config, journal: str) -> SetupError | None:
    """Return the first error that `bridge check --connect` would find in the journal."""
    found = open_installer(config, journal).inspect()
    errors = found.errors
    return SetupError(errors[0].what, errors[0].hint, code=found.error_code) if errors else None


def confirmed_mismatch(
    health: JournalHealth, cursor: Cursor, latest: Callable[[], Cursor | None]
) -> str | None:
    """Return why the database does not match the shard's cursor, or None if it does.

    The database keeps two witnesses, and a running relay may replace both after its cursor was
    read. So a mismatch counts only if the cursor has the same identity before and after the query.

    Args:
        latest: reads the shard's cursor again.

    Raises:
        UnavailableError: the identity changed during every query.
    """
    for _ in range(_MAX_REREADS):
        problem = health.identity_problem(cursor.identity)
        if problem is None:
            return None
        before, cursor = cursor, latest() or cursor
        if cursor.identity == before.identity:
            return problem
    raise UnavailableError(
        f"journal {cursor.journal}: the database cannot be compared with the cursor, because its "
        "relay renews the witness faster than both can be read",
        "check the journal's url, and the latency of the database and the brokers",
    )
