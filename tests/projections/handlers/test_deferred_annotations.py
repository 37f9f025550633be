"""Annotations without quotes may name classes that are imported only for type checkers."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated

import pytest
from sqlalchemy import text

from bridge.errors import ConfigError
from bridge.projections import Dispatcher
from bridge.testing import ProjectionTester, make_events

if TYPE_CHECKING:
    from fractions import Fraction

    from sqlalchemy import Connection
    from sqlalchemy.orm import Session

    from bridge.projections import Event

_LOG = text("INSERT INTO log VALUES (:line)")


@dataclass
class Paid:
    amount: int


type Payment = Annotated[Paid, "in cents"]


def _logged_by(handler):
    with ProjectionTester(handler, "CREATE TABLE log (line TEXT)") as tester:
        tester.apply(make_events("order-1", Paid(3)))
        return tester.query("SELECT line FROM log")


def test_a_handler_gets_its_session():
    def handle(event: Event, tx: Session, _share: Fraction | None = None):
        tx.execute(_LOG, {"line": f"{event.type} {type(tx).__name__}"})

    assert _logged_by(handle) == [("Paid Session",)]


def test_a_dispatcher_understands_hidden_imports_and_aliases():
    dispatcher = Dispatcher()

    @dispatcher.on
    def paid(payment: Payment, about: Event, database: Connection | None):
        database.execute(_LOG, {"line": f"{about.type} {payment.amount}"})

    assert _logged_by(dispatcher) == [("Paid 3",)]


def test_a_payload_whose_class_is_not_imported_is_refused():
    def paid(share: Fraction):
        pass

    with pytest.raises(ConfigError, match=r"'share' .* cannot be evaluated: name 'Fraction'"):
        Dispatcher().on(paid)
