"""Test the handler in Django's test database, without a broker."""

from django.test import TestCase

from bridge.django.testing import apply_events
from bridge.testing import make_events
from shop.models import Customer
from shop.projections import OrderPlaced, customers


class CustomersTest(TestCase):
    def test_orders_add_up(self) -> None:
        apply_events(customers, make_events("o-1", OrderPlaced(customer="ada", total_cents=5)))
        apply_events(customers, make_events("o-2", OrderPlaced(customer="ada", total_cents=7)))
        assert list(Customer.objects.values_list()) == [("ada", 2, 12)]
