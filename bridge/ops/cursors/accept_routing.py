"""`bridge cursors accept-routing`: write a changed routing into a journal's cursors."""

from dataclasses import replace

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.envelope.routing import routing_changes
from bridge.errors import OperatorError
from bridge.kafka.admin.topics import cursor_topic_name
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import cursor_store, routing_of, topic_names
from bridge.ops.cursors.fenced_commit import commit_fenced
from bridge.relay.factory import process_name, require_no_running_relays

__all__ = ["RoutingUpdater"]


class RoutingUpdater:
    """Compares the configured routing of a journal with the routing stored in its cursors.

    Attributes:
        moves: the differences, which relays refuse to start with.
        dropped: deleted topics of an earlier routing, which are removed from the cursors.

    Raises:
        BridgeError: the brokers cannot be read.
    """

    def __init__(self, config: Config, journal: str) -> None:
        self._config = config
        self._journal = journal
        self._brokers = brokers_of(config)
        self._routing = routing_of(config, journal)
        self._cursors = self._read_cursors()
        found = (
            move for cursor in self._cursors for move in routing_changes(cursor, self._routing)
        )
        self.moves = list(dict.fromkeys(found))
        self.dropped = self._deleted_old_topics()

    def run(self) -> None:
        """Commit every shard's cursor with the configured routing. Idempotent.

        Raises:
            FencedError: relays are running.
        """
        require_no_running_relays(self._config, self._journal, self._brokers)
        for cursor in self._cursors:
            commit_fenced(self._config, self._journal, cursor.shard, self._brokers, self._accepted)

    def _accepted(self, cursor: Cursor | None) -> Cursor:
        if cursor is None:
            raise OperatorError(
                f"journal {self._journal}: a cursor was deleted while this command ran",
                "run this again",
                code="command-refused",
            )
        topics = tuple(topic for topic in cursor.topics if topic.name not in self.dropped)
        return replace(cursor, owner=process_name(), routing=self._routing, topics=topics)

    def _read_cursors(self) -> list[Cursor]:
        config, journal = self._config, self._journal
        name = cursor_topic_name(config.app, journal)
        topic = self._brokers.topics.identities([name]).get(name)
        shards = range(topic.partitions if topic else 0)
        found = (cursor_store(config, journal, n, self._brokers.settings).latest() for n in shards)
        return [cursor for cursor in found if cursor is not None and cursor.in_use]

    def _deleted_old_topics(self) -> list[str]:
        names, internal = topic_names(self._config, self._journal), f"{self._config.app}--"
        used = {topic.name for cursor in self._cursors for topic in cursor.topics}
        old = {name for name in used if not (name.startswith(internal) or names.routes_to(name))}
        return sorted(old - self._brokers.topics.identities(old).keys())
