"""Test the handler and the view in Django's test database, without a broker."""

from django.test import TestCase

from bridge.django.testing import apply_events, run_inline
from bridge.testing import make_events
from shop.models import Customer
from shop.projections import OrderPlaced, customers


class CustomersTest(TestCase):
    def test_orders_add_up(self) -> None:
        apply_events(customers, make_events("o-1", OrderPlaced(customer="ada", total_cents=5)))
        apply_events(customers, make_events("o-2", OrderPlaced(customer="ada", total_cents=7)))
        assert list(Customer.objects.values_list()) == [("ada", 2, 12)]

    def test_an_order_is_answered_from_the_read_model(self) -> None:
        order = {"customer": "ada", "total_cents": 5}
        with run_inline(customers):
            response = self.client.post("/orders", order, content_type="application/json")
        assert response.json() == {"name": "ada", "orders": 1, "spent_cents": 5}
