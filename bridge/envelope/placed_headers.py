"""Headers that a column has taken from bridge, such as ``ce_id`` in format ``debezium``.

Consumers get the column under that name. bridge's own value moves to ``bridge_`` and the name.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from bridge.envelope.headers import Header

__all__ = ["TAKEN_HEADER", "own_headers", "vacated"]

TAKEN_HEADER: Final = "bridge_taken"
"""Lists those names, separated by commas."""

_PREFIX: Final = "bridge_"


def vacated(headers: Iterable[Header], names: Collection[str]) -> list[Header]:
    """Return the headers with those of `names` moved out of the way."""
    moved = [(_PREFIX + name if name in names else name, value) for name, value in headers]
    return [*moved, (TAKEN_HEADER, ",".join(names))]


def own_headers(headers: Mapping[str, bytes | None]) -> Mapping[str, bytes | None]:
    """Undo `vacated` on the headers of a consumed record."""
    if not (taken := headers.get(TAKEN_HEADER)):
        return headers
    own = dict(headers)
    for name in taken.decode(errors="replace").split(","):
        own.pop(name, None)
        if _PREFIX + name in own:
            own[name] = own.pop(_PREFIX + name)
    return own
