"""Make room for the headers that a configuration places in a record."""

from collections.abc import Iterable, Sequence

from bridge.records.headers import CONTENT_TYPE_HEADER, Header, is_reserved
from bridge.records.user_headers import vacated

__all__ = ["HeaderPlacement"]


class HeaderPlacement:
    """Removes the headers that placed ones replace, and moves bridge's own out of their way.

    Args:
        names: of the placed headers.
        sources: headers that only carry a placed value, and are not published.

    Attributes:
        keeps_own: none of the `OWN_HEADERS` changes.
        moves_headers: a placed header has a name that is reserved for bridge.
    """

    def __init__(self, names: Sequence[str], sources: Iterable[str]) -> None:
        self._taken = [name for name in dict.fromkeys(names) if is_reserved(name)]
        self._replaced = {*sources, *(name for name in names if name not in self._taken)}
        self.moves_headers = bool(self._taken)
        touched = {*self._taken, *self._replaced} - {CONTENT_TYPE_HEADER}
        self.keeps_own = not any(map(is_reserved, touched))

    def other_names(self, names: Iterable[str]) -> list[str]:
        """Return the names that `others` leaves, if no placed header takes one of bridge's."""
        return [name for name in names if name not in self._replaced]

    def others(self, raw: Iterable[Header]) -> list[Header]:
        """Return the headers of a raw record that precede the placed ones."""
        headers = [header for header in raw if header[0] not in self._replaced]
        return vacated(headers, self._taken) if self._taken else headers
