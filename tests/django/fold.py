"""A projection that reads rows and writes them back, also rows that all entities share."""

from hashlib import md5

from bridge.django import DjangoStore
from bridge.projections import Event, Projection
from tests.django.models import Total

__all__ = ["add", "names_of", "totals"]


def names_of(persistence_id: str, amount: int) -> list[str]:
    """Return the rows that an event changes: its entity's, a group's, and the sum of all."""
    return [persistence_id, f"group-{amount % 5}", "all"]


def add(total: Total, amount: int) -> None:
    """Add an event. An entity's digest changes if one is lost, repeated or out of order."""
    total.events += 1
    total.amount += amount
    if total.name.startswith("order"):
        total.digest = md5(f"{total.digest} {amount}".encode(), usedforsecurity=False).hexdigest()


def _handler(event: Event, _tx: object) -> None:
    amount = event.json()["amount"]
    for name in names_of(event.persistence_id, amount):
        total, _ = Total.objects.get_or_create(name=name)
        add(total, amount)
        total.save()


totals = Projection("totals", ["orders"], _handler, DjangoStore(), batch_max_records=20)
