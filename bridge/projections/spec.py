"""The validated settings of a projection, without the code that runs it."""

import inspect
import re
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final, Literal, cast

from bridge.errors import ConfigError
from bridge.projections.handlers.dispatch import Dispatcher
from bridge.projections.handlers.hosting import PLAIN_ONLY, HandlerHost
from bridge.projections.handlers.sessions import session_class_of
from bridge.projections.handlers.signatures import is_async, is_generator, signature_of
from bridge.projections.handlers.time_limit import NOT_GIVEN
from bridge.projections.stores.base import OffsetStore
from bridge.projections.stores.memory import MemoryStore
from bridge.records.inbound import Event

__all__ = ["NAME", "ProjectionSpec", "Start"]

type Start = Literal["beginning", "earliest-available", "now"]

NAME: Final = re.compile(r"[a-z0-9]+(-[a-z0-9]+)*")
_DELIVERIES: Final = ("exactly_once", "at_least_once")
_NO_STORE: Final[Any] = None
"""`store` is required, but follows `handler`, which is not."""


@dataclass(frozen=True)
class ProjectionSpec:
    """The fields of a :class:`bridge.projections.Projection`, which documents them."""

    name: str
    tags: Sequence[str]
    handler: Callable[..., Any] | None = None
    store: OffsetStore[Any] = _NO_STORE
    delivery: Literal["exactly_once", "at_least_once"] = "exactly_once"
    start: Start = "beginning"
    attempts: int = 5
    batch_max_records: int = 500
    _: KW_ONLY
    batch_handler: Callable[..., Any] | None = None
    on_error: Literal["retry", "stop", "dead_letter"] = "retry"
    on_reset: Callable[[Any], object] | None = None
    on_failure: Callable[[BaseException, Event | None], object] | None = None
    timeout_s: float | None = NOT_GIVEN
    concurrency: int = 1
    parallel: bool = False
    replaces: str | None = None

    def __post_init__(self) -> None:
        """Validate the fields. Raises ConfigError."""
        where = f"projection {self.name!r}"
        if not NAME.fullmatch(self.name):
            raise ConfigError(f"{where}: not a legal name", "use a-z, 0-9 and single dashes")
        if (old := self.replaces) is not None and (
            not isinstance(old, str) or not NAME.fullmatch(old) or old == self.name
        ):
            raise ConfigError(
                f"{where}: replaces names no other projection", 'give replaces="old-name"'
            )
        if isinstance(self.tags, str) or not self.tags:
            raise ConfigError(f"{where}: no list of tags", 'give tags=["…"]')
        if self.delivery not in _DELIVERIES:
            raise ConfigError(
                f"{where}: unknown delivery", f"choose one of {', '.join(_DELIVERIES)}"
            )
        if self.start not in {"beginning", "earliest-available", "now"}:
            raise ConfigError(
                f"{where}: unknown start", "choose beginning, earliest-available or now"
            )
        if min(self.attempts, self.batch_max_records, self.concurrency) < 1:
            raise ConfigError(f"{where}: attempts, batch_max_records and concurrency are 1 or more")
        if self.timeout_s is not None and not self.timeout_s > 0:
            raise ConfigError(f"{where}: timeout_s is not above 0", "None sets no limit")
        if self.on_error not in {"retry", "stop", "dead_letter"}:
            raise ConfigError(f"{where}: unknown on_error", "choose retry, stop or dead_letter")
        if self.store is _NO_STORE:
            raise ConfigError(f"{where}: no store", "give store=SqlStore(…)")
        self._check_functions(where)

    def _check_functions(self, where: str) -> None:
        if (self.handler is None) == (self.batch_handler is None):
            raise ConfigError(f"{where}: give either handler or batch_handler")
        if isinstance(self.batch_handler, Dispatcher):
            raise ConfigError(f"{where}: a Dispatcher takes one event", "give it as handler")
        if self.concurrency > 1 and (self.delivery == "exactly_once" or self.handler is None):
            raise ConfigError(
                f"{where}: concurrency needs a handler with delivery=at_least_once",
                "a transaction runs one statement at a time; use more workers with parallel=True",
            )
        first = "event" if self.batch_handler is None else "events"
        arguments = (first, "tx") if self.delivery == "exactly_once" else (first,)
        _require_callable(
            where, "the handler", self.function, arguments, f"delivery={self.delivery}"
        )
        if self.on_reset is not None:
            _require_callable(where, "on_reset", self.on_reset, ("tx",), "its purpose")
        if self.on_failure is not None:
            arguments = ("error", "event")
            _require_callable(where, "on_failure", self.on_failure, arguments, "its purpose")
        sessions = [
            self.delivery == "exactly_once" and session_class_of(self.function, 1),
            self.on_reset and session_class_of(self.on_reset, 0),
        ]
        if any(sessions) and isinstance(self.store, MemoryStore | HandlerHost):
            kind = type(self.store).__name__
            raise ConfigError(f"{where}: a {kind} has no ORM session", "use a SqlStore")
        handler = self.function if self.delivery == "exactly_once" else None
        for name, function in (("the handler", handler), ("on_reset", self.on_reset)):
            is_own = function and not isinstance(inspect.unwrap(function), Dispatcher)
            if function and is_own and is_async(function) and isinstance(self.store, HandlerHost):
                raise ConfigError(f"{where}: {name} is async", PLAIN_ONLY)

    @property
    def function(self) -> Callable[..., Any]:
        """The handler or the batch handler."""
        return cast(
            "Callable[..., Any]", self.batch_handler if self.handler is None else self.handler
        )


def _require_callable(
    where: str, name: str, function: Callable[..., Any], arguments: Sequence[str], use: str
) -> None:
    if is_generator(function):
        raise ConfigError(
            f"{where}: {name} is a generator, whose body would never run", "remove its `yield`"
        )
    try:
        signature_of(function).bind(*arguments)
    except TypeError as e:
        raise ConfigError(
            f"{where}: {name} does not fit {use}", f"it is called with ({', '.join(arguments)})"
        ) from e
