"""The validated settings of a projection, without the code that runs it."""

import inspect
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, Literal

from bridge.errors import ConfigError
from bridge.projections.handlers import is_generator
from bridge.projections.stores.base import OffsetStore

__all__ = ["ProjectionSpec"]

_NAME: Final = re.compile(r"[a-z0-9]+(-[a-z0-9]+)*")
_ARGUMENTS: Final = {"exactly_once": 2, "at_least_once": 1}


@dataclass(frozen=True)
class ProjectionSpec:
    """The fields of a :class:`bridge.projections.Projection`, which documents them."""

    name: str
    tags: Sequence[str]
    handler: Callable[..., Any]
    store: OffsetStore[Any]
    delivery: Literal["exactly_once", "at_least_once"] = "exactly_once"
    start: Literal["beginning", "earliest-available"] = "beginning"
    attempts: int = 5
    batch_max_records: int = 500

    def __post_init__(self) -> None:
        """Validate the fields. Raises ConfigError."""
        where = f"projection {self.name!r}"
        if not _NAME.fullmatch(self.name):
            raise ConfigError(f"{where}: not a legal name", "use a-z, 0-9 and single dashes")
        if isinstance(self.tags, str) or not self.tags:
            raise ConfigError(f"{where}: no list of tags", 'give tags=["…"]')
        if self.delivery not in _ARGUMENTS:
            raise ConfigError(
                f"{where}: unknown delivery", f"choose one of {', '.join(_ARGUMENTS)}"
            )
        if self.start not in {"beginning", "earliest-available"}:
            raise ConfigError(f"{where}: unknown start", "choose beginning or earliest-available")
        if self.attempts < 1 or self.batch_max_records < 1:
            raise ConfigError(f"{where}: attempts and batch_max_records are 1 or more")
        if is_generator(self.handler):
            raise ConfigError(
                f"{where}: the handler is a generator, whose body would never run",
                "remove its `yield`",
            )
        try:
            inspect.signature(self.handler).bind(*[None] * _ARGUMENTS[self.delivery])
        except TypeError as e:
            wanted = "(event, tx)" if self.delivery == "exactly_once" else "(event)"
            raise ConfigError(
                f"{where}: the handler does not fit delivery={self.delivery}",
                f"it is called with {wanted}",
            ) from e
