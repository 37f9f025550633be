"""`bridge cursors accept-format`: write a changed record format into a journal's cursors."""

from dataclasses import replace

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.envelope.routing import changes_format
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import routing_of
from bridge.ops.cursors.fenced_commit import cursors_in_use, update_cursors

__all__ = ["FormatUpdater"]


class FormatUpdater:
    """Compares the configured record format of a journal with the one in its cursors.

    Attributes:
        before: the stored formats that differ, which relays refuse to start with.
        after: the configured format.

    Raises:
        BridgeError: the brokers cannot be read.
    """

    def __init__(self, config: Config, journal: str) -> None:
        self._config = config
        self._journal = journal
        self._brokers = brokers_of(config)
        self._routing = routing_of(config, journal)
        self._cursors = cursors_in_use(config, journal, self._brokers)
        self.before = sorted({c.format for c in self._cursors if changes_format(c, self._routing)})
        self.after = self._routing.format

    def run(self) -> None:
        """Commit every shard's cursor with the configured format. Idempotent.

        Raises:
            FencedError: relays are running.
        """
        update_cursors(self._config, self._journal, self._brokers, self._cursors, self._accepted)

    def _accepted(self, cursor: Cursor) -> Cursor:
        return replace(cursor, routing=replace(cursor.routing or self._routing, format=self.after))
