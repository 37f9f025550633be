"""The event, and the projection that keeps `Customer` up to date."""

from pydantic import BaseModel, Field

from bridge.django import DjangoStore
from bridge.projections import Dispatcher, Projection
from shop.models import Customer


class OrderPlaced(BaseModel):
    customer: str = Field(pattern=r"^[\w .-]{1,100}$")
    total_cents: int = Field(gt=0, lt=10**9)


handler = Dispatcher()


@handler.on
def placed(order: OrderPlaced) -> None:
    customer, _ = Customer.objects.get_or_create(name=order.customer)
    customer.orders += 1
    customer.spent_cents += order.total_cents
    customer.save()


def clear(_tx: object) -> None:
    Customer.objects.all().delete()


customers = Projection("customers", ["orders"], handler, DjangoStore(), on_reset=clear)
