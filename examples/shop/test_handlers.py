"""Test the handlers on a temporary SQLite file, without a broker."""

from uuid import uuid4

from handlers import handler
from models import Base, OrderPaid, OrderPlaced

from bridge.testing import ProjectionTester, make_events


def test_a_payment_changes_the_status() -> None:
    events = [OrderPlaced(customer="ada", total_cents=1990), OrderPaid(method="card")]
    with ProjectionTester(handler, Base.metadata) as tester:
        tester.apply(make_events(uuid4(), *events))
        assert tester.query("SELECT customer, status FROM order_summaries") == [("ada", "paid")]
