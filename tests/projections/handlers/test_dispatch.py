"""A dispatcher calls each event's function with what its parameters ask for."""

from __future__ import annotations

import asyncio
import functools
import threading
import traceback
from dataclasses import dataclass
from decimal import Decimal
from typing import TYPE_CHECKING, Annotated

import pytest
from pydantic import BaseModel, ConfigDict, Field, field_validator
from sqlalchemy import Connection, text

from bridge import writer
from bridge.errors import ConfigError
from bridge.projections import Dispatcher, Event, MemoryStore, Projection
from bridge.projections.handlers.causes import cause_of
from bridge.projections.stores.base import HandlerMisuseError
from bridge.testing import ProjectionTester, make_events

if TYPE_CHECKING:
    from fractions import Fraction

    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
    from sqlalchemy.orm import Session

TABLE = "CREATE TABLE log (line TEXT)"
LOG = text("INSERT INTO log VALUES (:line)")


class Line(BaseModel):
    count: int


class Placed(BaseModel):
    model_config = ConfigDict(extra="forbid")

    total: Decimal
    lines: dict[str, Line] = Field(default={}, alias="orderLines")

    @field_validator("total")
    @classmethod
    def positive(cls, total):
        if total < 0:
            raise ValueError(f"secret {total}")
        return total


@dataclass
class Paid:
    amount: Decimal


@dataclass
class Locked:
    lock: asyncio.Lock


@dataclass
class Undefined:
    share: Fraction


def raw(kind, payload=b"{}"):
    return writer.Event(type=kind, payload=payload)


def logged(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)

    return wrapper


@dataclass
class Counted:
    n: int


def test_each_kind_of_function_gets_its_parameters():
    handler, without_tx = Dispatcher(), []

    @handler.on
    async def placed(tx: AsyncConnection, order: Placed, /, *, source: Event):
        await tx.execute(LOG, {"line": f"{source.persistence_id} {order.total!r}"})

    @handler.on
    def paid(event: Annotated[Paid, "the payload"], tx, unit: str = "EUR"):
        assert isinstance(tx, Connection)
        tx.execute(LOG, {"line": f"{event.amount!r} {unit}"})

    @handler.on("a", "b")
    @logged
    async def named(event, session: AsyncSession):
        session.expire_all()
        await session.execute(LOG, {"line": event.type})

    @handler.on("c")
    def plain_session(session: "Session"):  # noqa: UP037
        session.expire_all()
        session.execute(LOG, {"line": "c"})

    @handler.on()
    def counted(payload: Counted):
        without_tx.append(payload)

    events = [
        Placed(total="1.50"),
        Paid(Decimal(2)),
        raw("a"),
        raw("b"),
        raw("c", b"\xff"),
        Counted(3),
    ]
    with ProjectionTester(handler, TABLE) as tester:
        tester.apply(make_events("o-1", *events))
        lines = [line for (line,) in tester.query("SELECT line FROM log")]
    assert lines == ["o-1 Decimal('1.50')", "Decimal('2') EUR", "a", "b", "c"]
    assert without_tx == [Counted(3)]


def test_a_string_annotation_that_names_a_local_class_is_refused():
    @dataclass
    class Local:
        count: int

    def local(payload: Local):
        return payload

    with pytest.raises(ConfigError, match="name 'Local' is not defined") as raised:
        Dispatcher().on(local)
    assert "its class at module level" in raised.value.hint


def test_a_local_class_is_not_taken_for_the_modules_class_of_its_name():
    class Line(BaseModel):
        count: str

    def local(payload: Line):
        return payload

    with pytest.raises(ConfigError, match="name 'Line' is not defined"):
        Dispatcher().on(local)


def test_defaults_and_bound_arguments_are_kept():
    handler, calls = Dispatcher(), []

    def paid(_: Paid, unit="EUR", tx: Session | None = None, /, *, audit: Session):
        calls.append((unit, type(tx).__name__, audit))

    handler.on(functools.partial(paid, audit="the application's"))
    with ProjectionTester(handler) as tester:
        tester.apply(make_events("o-1", Paid(Decimal(1))))
    assert calls == [("EUR", "Session", "the application's")]


def test_without_a_transaction_a_plain_function_runs_on_a_thread():
    handler, threads = Dispatcher(), []

    @handler.on
    def placed(_: Placed):
        threads.append(threading.current_thread())

    @handler.on
    async def paid(_: Paid):
        threads.append(threading.current_thread())

    handler.on("needs")(lambda tx: tx)
    projection = Projection("p", ["t"], handler, MemoryStore(), "at_least_once")
    with ProjectionTester(projection) as tester:
        tester.apply(make_events("o-1", Placed(total=1), Paid(Decimal(1))))
        with pytest.raises(HandlerMisuseError, match=r"test_dispatch.py:\d+ takes a transaction"):
            tester.apply(make_events("o-1", raw("needs")))
    assert [thread is threading.main_thread() for thread in threads] == [False, True]


def test_an_unknown_type_fails_unless_it_is_to_be_ignored():
    [event] = make_events("o-1", raw("New"))
    with pytest.raises(HandlerMisuseError, match=r"no function is registered for .* 'New'"):
        asyncio.run(Dispatcher()(event, {}))
    assert asyncio.run(Dispatcher(on_unknown="ignore")(event, {})) is None
    with pytest.raises(ConfigError, match="on_unknown is 'skip'"):
        Dispatcher(on_unknown="skip")


def test_a_batch_handler_can_pass_its_session_to_a_dispatcher():
    handler = Dispatcher()

    @handler.on
    def paid(paid: Paid, tx: Session):
        tx.execute(LOG, {"line": str(paid.amount)})

    async def apply(events, tx: AsyncSession):
        for event in events:
            await handler(event, tx)

    with pytest.raises(ConfigError, match="a Dispatcher takes one event"):
        Projection("p", ["t"], store=MemoryStore(), batch_handler=handler)
    projection = Projection("p", ["t"], store=object(), batch_handler=apply)
    with ProjectionTester(projection, TABLE) as tester:
        tester.apply(make_events("o-1", Paid(Decimal(1)), Paid(Decimal(2))))
        assert tester.query("SELECT line FROM log") == [("1",), ("2",)]


def test_a_plain_function_that_returns_an_awaitable_fails():
    handler = Dispatcher()

    async def write(tx):
        await tx.execute(LOG, {"line": "a"})

    handler.on("a")(lambda tx: write(tx))  # noqa: PLW0108
    with (
        ProjectionTester(handler, TABLE) as tester,
        pytest.raises(HandlerMisuseError, match="async"),
    ):
        tester.apply(make_events("o-1", raw("a")))


@pytest.mark.parametrize(
    ("payload", "problems"),
    [
        (b"secret", "json_invalid"),
        (b'"secret"', "model_type"),
        (b"{}", "total (missing)"),
        (b'{"total": -1}', "total (value_error)"),
        (b'{"total": 1, "secret": 1}', "* (extra_forbidden)"),
        (
            b'{"total": "secret", "orderLines": {"secret": {"count": "secret"}}}',
            "total (decimal_parsing), orderLines.*.count (int_parsing)",
        ),
    ],
)
def test_an_invalid_payload_names_the_function_and_fields_but_no_value(payload, problems):
    handler = Dispatcher()

    def placed(_: Placed): ...

    handler.on(placed)
    with pytest.raises(HandlerMisuseError) as raised:
        asyncio.run(handler(*make_events("o-1", raw("Placed", payload)), {}))
    where = f"placed at test_dispatch.py:{placed.__code__.co_firstlineno}"
    assert cause_of(raised.value) == f"the payload is not a valid Placed for {where}: {problems}"
    assert raised.value.__context__ is None
    assert "secret" not in "".join(traceback.format_exception(raised.value))


def unannotated(order): ...
def no_model(event, tx): ...
def two_models(a: Placed, b: Paid): ...
def union(order: Placed | Paid): ...
def not_imported(share: Fraction): ...
def wrong_event(event: writer.Event): ...
def unsupported(payload: Locked): ...
def undefined(payload: Undefined): ...
def plain_with_async(order: Placed, tx: AsyncSession): ...
async def async_with_plain(order: Placed, tx: Connection): ...
def second(paid: Paid): ...
def generator(order: Placed):
    yield order


@pytest.mark.parametrize(
    ("function", "why"),
    [
        (unannotated, "'order' .* is not a payload, an event or a transaction"),
        (no_model, "names no event type"),
        (two_models, "'b' .* is the second to take the payload"),
        (union, "is not a payload"),
        (not_imported, "cannot be evaluated: name 'Fraction' is not defined"),
        (wrong_event, "is a bridge.writer.Event"),
        (unsupported, "pydantic cannot validate Locked"),
        (undefined, "pydantic cannot validate Undefined"),
        (plain_with_async, "is not async, but takes AsyncSession"),
        (async_with_plain, "is async, but takes Connection"),
        (second, "'Paid' already goes to <lambda> at"),
        (generator, "is a generator"),
    ],
)
def test_a_mistake_is_refused_at_registration(function, why):
    handler = Dispatcher()
    handler.on("Paid")(lambda: None)
    with pytest.raises(ConfigError, match=why) as raised:
        handler.on(function)
    line = function.__code__.co_firstlineno
    assert f"{function.__name__} at test_dispatch.py:{line}" in str(raised.value)


def test_a_class_is_not_an_event_type():
    with pytest.raises(ConfigError, match="takes the names of event types"):
        Dispatcher().on(Placed)
