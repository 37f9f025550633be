"""`reanchor --same-history`: keep the cursors' positions and adopt a new database identity."""

from contextlib import closing
from dataclasses import replace
from functools import partial

from bridge.config import Config
from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.relay.resharding import unfinished
from bridge.errors import OperatorError
from bridge.journals.ports.journal import JournalReader, PageLimits
from bridge.journals.registry import open_journal
from bridge.kafka.client.brokers import brokers_of
from bridge.ops.cursors.fenced_commit import commit_fenced
from bridge.ops.cursors.show import read_cursors
from bridge.ops.reanchor.last_records import require_last_records
from bridge.relay.factory import process_name, require_no_running_relays

__all__ = ["SameHistoryReanchorer"]


class SameHistoryReanchorer:
    """Updates the cursors of a journal whose database was upgraded or moved without data loss.

    Raises:
        FencedError: relays are running.
        OperatorError: the history has diverged, or that cannot be ruled out.
        BridgeError: the database or the brokers cannot be read.
    """

    def __init__(self, config: Config, journal: str) -> None:
        self._config = config
        self._journal = journal
        self._brokers = brokers_of(config)
        require_no_running_relays(config, journal, self._brokers)
        found = read_cursors(config, journal, self._brokers.topics)
        if not found:
            raise OperatorError(
                f"journal {journal} has no cursors to resume from",
                "run `bridge cursors reanchor` without --same-history",
                code="reanchor-refused",
            )
        self._cursors = [one.cursor for one in found]
        self._identity = self._checked()

    @property
    def summary(self) -> str:
        """A description of the identity change."""
        before, after = self._cursors[0].identity, self._identity
        return (
            f"from system {before.system}, timeline {before.timeline} to system {after.system}, "
            f"timeline {after.timeline}; the position is kept"
        )

    def run(self) -> None:
        """Commit the cursors with the new identity. It can be run again after an interruption.

        Raises:
            BridgeError: a commit failed.
        """
        owner = process_name()
        for cursor in self._cursors:
            identity = self._fresh_identity(cursor)
            moved = replace(cursor, owner=owner, identity=identity, last_events=None)
            change = partial(self._moved, expected=cursor, moved=moved)
            commit_fenced(self._config, self._journal, cursor.shard, self._brokers, change)

    def _checked(self) -> JournalIdentity:
        """Return the new identity, after checking every cursor against the database."""
        found = self._found_identity()
        with closing(self._open(0)) as journal:
            for cursor in self._cursors:
                if cursor.resharding is not None:
                    raise unfinished(self._journal, cursor.resharding)
                journal.attach(_renamed(cursor, found))
                # fails if the database predates the cursor
                journal.read(cursor.position, settle=False)
            require_last_records(self._config, self._journal, self._brokers, journal)
            return found

    def _found_identity(self) -> JournalIdentity:
        with closing(self._open(0, writes_checkpoint=False)) as journal:
            return journal.attach(None).identity

    def _fresh_identity(self, cursor: Cursor) -> JournalIdentity:
        """Return the identity with a new witness: the old database may still be running."""
        with closing(self._open(cursor.shard)) as journal:
            return journal.renew_witness(journal.attach(_renamed(cursor, self._identity)).identity)

    def _open(self, shard: int, *, writes_checkpoint: bool = True) -> JournalReader:
        return open_journal(
            self._config,
            self._journal,
            PageLimits(1, 1),
            shard,
            writes_checkpoint=writes_checkpoint,
        )

    def _moved(self, found: Cursor | None, expected: Cursor, moved: Cursor) -> Cursor:
        if found != expected:
            raise OperatorError(
                f"journal {self._journal}: its cursors changed while this command ran",
                "make sure that no relay and no other command is running, then run it again",
                code="command-refused",
            )
        return moved


def _renamed(cursor: Cursor, found: JournalIdentity) -> Cursor:
    """Return the cursor with the database's new system id and timeline, and its old witness."""
    named = replace(cursor.identity, system=found.system, timeline=found.timeline, log=None)
    return replace(cursor, identity=named)
