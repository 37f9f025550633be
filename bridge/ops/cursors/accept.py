"""`bridge cursors accept-format` and `accept-routing`: write a changed setting into the cursors."""

from abc import ABC, abstractmethod
from dataclasses import replace

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import cursors_in_use, update_cursors
from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import routing_of
from bridge.records.routing import changes_format, routing_changes
from bridge.relay.clean_up_proof import revoke_proofs

__all__ = ["FormatUpdater", "RoutingUpdater"]


class _Updater(ABC):
    """Reads a journal's cursors, to write a part of the configured routing into them.

    Raises:
        BridgeError: the brokers cannot be read.
    """

    def __init__(self, config: Config, journal: str) -> None:
        self._context = JournalContext(config, journal, brokers_of(config))
        self._routing = routing_of(config, journal)
        self._cursors = cursors_in_use(self._context)

    def run(self) -> None:
        """Commit every shard's cursor with the configured setting. Idempotent.

        Raises:
            FencedError: relays are running.
        """
        update_cursors(self._context, self._cursors, self._accepted)

    @abstractmethod
    def _accepted(self, cursor: Cursor) -> Cursor:
        """Return the cursor with the configured setting."""


class FormatUpdater(_Updater):
    """Compares the configured record format of a journal with the one in its cursors.

    Attributes:
        before: the stored formats that differ, which relays refuse to start with.
        after: the configured format.
    """

    def __init__(self, config: Config, journal: str) -> None:
        super().__init__(config, journal)
        self.before = sorted({c.format for c in self._cursors if changes_format(c, self._routing)})
        self.after = self._routing.format

    def _accepted(self, cursor: Cursor) -> Cursor:
        return replace(cursor, routing=replace(cursor.routing or self._routing, format=self.after))


class RoutingUpdater(_Updater):
    """Compares the configured routing of a journal with the routing stored in its cursors.

    Attributes:
        moves: the differences, which relays refuse to start with.
        dropped: deleted topics of an earlier routing, which are removed from the cursors.
    """

    def __init__(self, config: Config, journal: str) -> None:
        super().__init__(config, journal)
        found = (
            move for cursor in self._cursors for move in routing_changes(cursor, self._routing)
        )
        self.moves = list(dict.fromkeys(found))
        self.dropped = self._deleted_old_topics()

    def run(self) -> None:
        if self.dropped:  # the clean-up must not take their rows for published
            self._context.require_no_running_relays()
            revoke_proofs(self._context.config, self._context.name, cursors_in_use(self._context))
        super().run()

    def _accepted(self, cursor: Cursor) -> Cursor:
        topics = tuple(topic for topic in cursor.topics if topic.name not in self.dropped)
        return replace(cursor, routing=replace(self._routing, format=cursor.format), topics=topics)

    def _deleted_old_topics(self) -> list[str]:
        names, internal = self._context.names, f"{self._context.config.app}--"
        used = {topic.name for cursor in self._cursors for topic in cursor.topics}
        old = {name for name in used if not (name.startswith(internal) or names.routes_to(name))}
        return sorted(old - self._context.topics.identities(old).keys())
