"""A handler that calls one function for each event type, with the payload as a model.

Payloads are validated as pydantic models, dataclasses or TypedDicts. No error quotes a payload.
"""

import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Literal, overload

from pydantic import PydanticUserError, ValidationError
from sqlalchemy import Connection
from sqlalchemy.ext.asyncio import AsyncConnection
from typing_extensions import is_typeddict  # unlike typing's, it also knows its own TypedDict

from bridge.errors import ConfigError, shortened
from bridge.projections.handlers.calling import call_with, finish
from bridge.projections.handlers.off_loop import call_plain
from bridge.projections.handlers.sessions import (
    SessionClass,
    call_in_session,
    is_session_class,
    require_same_kind,
)
from bridge.projections.handlers.signatures import (
    is_async,
    is_generator,
    name_of,
    resolved,
    signature_of,
)
from bridge.projections.handlers.threads import call_on_thread
from bridge.projections.stores.base import HandlerMisuseError
from bridge.records.inbound import Event
from bridge.writer.aliases import fields_of, nodes_of
from bridge.writer.events import Event as WriterEvent
from bridge.writer.events import is_model_class
from bridge.writer.models import ModelCodec

__all__ = ["Dispatcher", "functions_of", "is_plain_dispatcher"]

_Role = Literal["payload", "event", "tx"]

_PROBLEMS_SHOWN = 5


class PayloadParser:
    """Parses the payloads for one function.

    Args:
        function: its name and location, for messages.

    Raises:
        ConfigError: pydantic cannot validate this class.
    """

    def __init__(self, model: Any, function: str) -> None:
        self.model = model
        self._function = function
        try:
            self._codec = ModelCodec(model)
        except (PydanticUserError, NameError) as e:
            code = getattr(e, "code", "undefined-annotation")
            raise ConfigError(
                f"{function}: pydantic cannot validate {model.__name__} ({code})",
                "give its fields types that pydantic supports, defined at module level above "
                "the function",
            ) from e
        self._declared = set(_declared_names(self._codec.schema))

    def parse(self, event: Event) -> object:
        """Return an event's payload as the model. Raises HandlerMisuseError."""
        try:
            return self._codec.parse(event.payload)
        except ValidationError as e:
            problems = [self._describe(detail["loc"], detail["type"]) for detail in e.errors()]
        # Raised outside the `except` block: pydantic's error quotes the payload.
        if event.deleted:
            problems = ["it is a tombstone; register a function with `on_deleted`"]
        more = ", …" if len(problems) > _PROBLEMS_SHOWN else ""
        raise HandlerMisuseError(
            f"the payload is not a valid {self.model.__name__} for {self._function}: "
            f"{', '.join(problems[:_PROBLEMS_SHOWN])}{more}"
        )

    def _describe(self, location: tuple[int | str, ...], problem: str) -> str:
        """Name a problem and its field. Any other part of its path may be a key of the payload."""
        path = ".".join(str(part) if part in self._declared else "*" for part in location)
        return f"{path} ({problem})" if path else problem


def _declared_names(schema: Mapping[str, Any]) -> Iterator[str]:
    """Yield the names and aliases of all fields in one of pydantic's core schemas."""
    for node in nodes_of(schema):
        yield from fields_of(node)
        for key in ("name", "validation_alias"):
            if isinstance(name := node.get(key), str):
                yield name


class Dispatcher:
    """A projection's handler that calls the function registered for an event's type.

    Args:
        on_unknown: an event of any other type fails like a handler that raises, or is ignored.
    """

    def __init__(self, *, on_unknown: Literal["fail", "ignore"] = "fail") -> None:
        if on_unknown not in ("fail", "ignore"):
            raise ConfigError(f"Dispatcher: on_unknown is {on_unknown!r}", "choose fail or ignore")
        self._ignores_unknown = on_unknown == "ignore"
        self._routes: dict[str, _Route] = {}
        self._deletions: _Route | None = None

    @overload
    def on[F: Callable[..., Any]](self, function: F, /) -> F: ...

    @overload
    def on[F: Callable[..., Any]](self, *types: str) -> Callable[[F], F]: ...

    def on(self, *types: Any) -> Any:
        """Register the decorated function for these event types, or for its model's class name.

        The function is async or plain, and takes any of these parameters, in any order:

        - the payload, annotated with a pydantic model, a dataclass or a `TypedDict`;
        - the event, annotated with `Event`, or named `event` without an annotation;
        - the transaction, annotated with a session or connection of SQLAlchemy, or named `tx`.

        Raises:
            ConfigError: a parameter is none of these, or a type has a function already.
        """
        if len(types) == 1 and callable(types[0]) and not isinstance(types[0], type):
            return self._register(types[0], ())
        if not all(isinstance(event_type, str) and event_type for event_type in types):
            raise ConfigError(
                "Dispatcher.on takes the names of event types",
                'write .on("OrderPlaced"), and annotate a parameter with the model',
            )
        return lambda function: self._register(function, types)

    def on_deleted[F: Callable[..., Any]](self, function: F, /) -> F:
        """Register the decorated function for all tombstones, which otherwise go by their type.

        Raises:
            ConfigError: it takes a payload, or tombstones have a function already.
        """
        route = _Route(function)
        if route.parser is not None or self._deletions is not None:
            raise ConfigError(
                f"{route.name} cannot get the tombstones",
                "register one function for them, which takes the event and no payload",
            )
        self._deletions = route
        return function

    async def __call__(self, event: Event, tx: Any = None) -> None:
        """Apply one event. A plain function runs on a thread."""
        if event.deleted and self._deletions is not None:
            await self._deletions.call(event, tx)
        elif (route := self._routes.get(event.type)) is not None:
            await route.call(event, tx)
        elif not self._ignores_unknown:
            raise HandlerMisuseError(
                f"no function is registered for the event type {shortened(event.type)!r}; "
                'register one, or use Dispatcher(on_unknown="ignore")'
            )

    def _register[F: Callable[..., Any]](self, function: F, types: Sequence[str]) -> F:
        route = _Route(function)
        if not types and route.parser is not None:
            types = [route.parser.model.__name__]
        if not types:
            raise ConfigError(
                f"{route.name} names no event type",
                'annotate a parameter with a pydantic model or a dataclass, or write .on("Type")',
            )
        for event_type in types:
            if event_type in self._routes:
                raise ConfigError(
                    f"{route.name}: event type {event_type!r} already goes to "
                    f"{self._routes[event_type].name}",
                    "register one function for each type",
                )
        self._routes.update(dict.fromkeys(types, route))
        return function


def is_plain_dispatcher(handler: Any) -> bool:
    """Return whether a handler is a `Dispatcher` that has only plain functions."""
    if type(handler).__call__ is not Dispatcher.__call__:
        return False
    routes = [*handler._routes.values(), handler._deletions]
    return all(route.is_plain for route in routes if route is not None)


class _Route:
    """A registered function, and the meaning of its parameters. Raises ConfigError."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self.name = name_of(function)
        self.parser: PayloadParser | None = None
        self._function = function
        self.is_plain = not is_async(function)
        self._session: SessionClass | None = None
        self._roles: dict[str, _Role] = {}
        self._defaults: dict[str, object] = {}
        if is_generator(function):
            raise ConfigError(
                f"{self.name} is a generator, whose body would never run", "remove its `yield`"
            )
        self._signature = signature_of(function)
        for parameter in self._signature.parameters.values():
            if parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                self._add(parameter)
        self._takes_tx = "tx" in self._roles.values()

    async def call(self, event: Event, tx: Any) -> None:
        payload = self.parser and self.parser.parse(event)

        def call(tx: object = None) -> object:
            values = {"payload": payload, "event": event, "tx": tx}
            arguments = {name: values[role] for name, role in self._roles.items()}
            bound = inspect.BoundArguments(self._signature, self._defaults | arguments)
            return self._function(*bound.args, **bound.kwargs)

        if not self._takes_tx:
            if not self.is_plain:
                await finish(call())
            else:
                await finish(await (call_on_thread(call) if tx is None else call_plain(tx, call)))
        elif tx is None:
            raise HandlerMisuseError(
                f"{self.name} takes a transaction, which only delivery=exactly_once provides"
            )
        elif self._session is not None:
            await call_in_session(self._function, self._session, tx, call)
        else:
            await call_with(tx, call, plain=self.is_plain)

    def _add(self, parameter: inspect.Parameter) -> None:
        where = f"parameter {parameter.name!r} of {self.name}"
        optional = parameter.default is not parameter.empty
        try:
            kind = resolved(parameter.annotation, self._function)
        except Exception as e:
            if not optional and parameter.name != "tx":
                raise ConfigError(
                    f"the annotation of {where} cannot be evaluated: {e}",
                    "define or import its class at module level, above the function and not under "
                    "TYPE_CHECKING",
                ) from e
            kind = None
        role = _role(parameter.name, kind)
        is_bound = isinstance(self._function, partial) and parameter.name in self._function.keywords
        if is_bound or (optional and role in (None, "payload")):
            self._defaults[parameter.name] = parameter.default
            return
        if kind is WriterEvent:
            raise ConfigError(
                f"{where} is a bridge.writer.Event", "import Event from bridge.projections"
            )
        if role is None:
            raise ConfigError(
                f"{where} is not a payload, an event or a transaction",
                "annotate it with one pydantic model, dataclass or TypedDict, with Event, or with "
                "a session or connection of SQLAlchemy",
            )
        if role in self._roles.values():
            raise ConfigError(f"{where} is the second to take the {role}", "remove one of them")
        self._roles[parameter.name] = role
        if role == "payload":
            self.parser = PayloadParser(kind, self.name)
        elif role == "tx":
            require_same_kind(self._function, kind)
            self._session = kind if is_session_class(kind) else None


def _role(name: str, kind: object) -> _Role | None:
    if kind is Event or (name == "event" and kind is inspect.Parameter.empty):
        return "event"
    if is_model_class(kind) or (is_typeddict(kind) and name != "tx"):
        return "payload"
    is_tx = name == "tx" or is_session_class(kind) or kind in (Connection, AsyncConnection)
    return "tx" if is_tx else None


def functions_of(handler: Callable[..., Any]) -> list[Callable[..., Any]]:
    """Return the functions of a dispatcher, or else the handler."""
    if not isinstance(dispatcher := inspect.unwrap(handler), Dispatcher):
        return [handler]
    routes = (*dispatcher._routes.values(), dispatcher._deletions)
    return [route._function for route in routes if route is not None]
