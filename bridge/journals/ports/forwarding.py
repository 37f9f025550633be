"""The base of wrappers that change only some methods of a `JournalReader`."""

from collections.abc import Sequence

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow, Page
from bridge.core.relay.effects import Attached
from bridge.journals.ports.journal import JournalReader

__all__ = ["ForwardingReader"]


class ForwardingReader:
    """Passes every call of the port on to another reader."""

    def __init__(self, reader: JournalReader) -> None:
        self._reader = reader

    def attach(self, cursor: Cursor | None) -> Attached:
        return self._reader.attach(cursor)

    def read(self, position: Position, *, settle: bool) -> Page:
        return self._reader.read(position, settle=settle)

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        return self._reader.read_entity(persistence_id, first, last)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        return self._reader.renew_witness(committed)

    def interrupt(self) -> None:
        self._reader.interrupt()

    def close(self) -> None:
        self._reader.close()
