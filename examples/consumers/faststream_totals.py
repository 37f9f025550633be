"""FastStream: each customer's total, from raw records. The totals are kept in memory only."""

import asyncio
from collections import defaultdict
from decimal import Decimal

from faststream import FastStream
from faststream.kafka import KafkaBroker
from pydantic import BaseModel


class OrderPlaced(BaseModel):
    """The payload of an event."""

    customer: str
    amount: Decimal


broker = KafkaBroker("localhost:9092")
totals: dict[str, Decimal] = defaultdict(Decimal)

orders = broker.subscriber(
    "shop.orders",
    auto_offset_reset="earliest",
    # FastStream reads aborted records by default.
    isolation_level="read_committed",
)


@orders(filter=lambda message: message.headers["ce_type"] == "OrderPlaced")
async def add(order: OrderPlaced) -> None:
    """Add an order to its customer's total, and print that."""
    totals[order.customer] += order.amount
    print(f"{order.customer}, {totals[order.customer]:.2f}", flush=True)


if __name__ == "__main__":
    asyncio.run(FastStream(broker).run())
