"""Pages of rows from statements that withhold large payloads."""

from collections.abc import Mapping, Sequence

from bridge.core.rows import JournalRow
from bridge.errors import OperatorError
from bridge.journals.base import PageLimits
from bridge.journals.layouts import RawRow, RowMaker
from bridge.journals.mysql.session import Session

__all__ = ["RowReader"]

_PAYLOAD = 2
_SIZE = 3
_PLACE = 9


class _DeletedError(Exception):
    """A row was deleted between being found and being read."""


class RowReader:
    """Executes statements and makes pages of what they find.

    Args:
        session: for all of them.
        make: the layout's own mapping.
        payload_statements: find one payload by ``pid`` and ``seq``; tried in turn.
        shown: the journal as errors name it.
    """

    def __init__(
        self, session: Session, make: RowMaker, payload_statements: Sequence[str], shown: str
    ) -> None:
        self._session = session
        self._make = make
        self._payload_statements = payload_statements
        self._shown = shown

    def page(
        self, statement: str, params: Mapping[str, object], limits: PageLimits
    ) -> tuple[list[JournalRow], bool]:
        """Rows of a statement with a parameter ``limit``, and whether there are more behind them.

        Raises:
            OperatorError: the first row cannot be read; a later one ends the page before it.
        """
        while True:
            # One more than a page tells whether there are more.
            found = self._session.rows(statement, {**params, "limit": limits.max_rows + 1})
            try:
                return self._cut(found, limits)
            except _DeletedError:
                continue  # it is not found again; what lies behind it may have moved up

    def _cut(self, found: Sequence[RawRow], limits: PageLimits) -> tuple[list[JournalRow], bool]:
        rows: list[JournalRow] = []
        room = limits.max_bytes
        for raw in found:
            room -= raw[_SIZE] or 0
            if rows and (room < 0 or len(rows) == limits.max_rows):
                return rows, True
            try:
                rows.append(self._make(raw, self._payload(raw)))
            except (ValueError, TypeError, AttributeError) as e:
                if rows:  # everything before it is delivered first
                    return rows, True
                raise OperatorError(
                    f"journal {self._shown}: row {raw[_PLACE:]}, event {raw[0]!r}/{raw[1]!r}, "
                    f"cannot be read: {e}",
                    "correct the row; nothing was skipped, everything before it is published",
                    code="event-unreadable",
                ) from None
        return rows, False

    def _payload(self, raw: RawRow) -> bytes | None:
        """The payload, asked for alone where it was withheld for its size."""
        payload: bytes | None = raw[_PAYLOAD]
        if payload is not None or raw[_SIZE] is None:
            return payload
        for statement in self._payload_statements:
            found = self._session.rows(statement, {"pid": raw[0], "seq": raw[1]})
            if found:
                return bytes(found[0][0])
        raise _DeletedError
