"""Quix Streams: each customer's total, from typed Avro records."""

from decimal import Decimal
from typing import Any

from quixstreams import Application, State
from quixstreams.models import SchemaRegistryClientConfig
from quixstreams.models.serializers.avro import AvroDeserializer

app = Application(
    broker_address="localhost:9092",
    consumer_group="shop.totals",
    auto_offset_reset="earliest",
    # Reading committed is the default; this also makes the state exactly once.
    processing_guarantee="exactly-once",
)
registry = SchemaRegistryClientConfig(url="http://localhost:8081")
orders = app.topic(
    "shop.orders", value_deserializer=AvroDeserializer(schema_registry_client_config=registry)
)


def add(order: dict[str, Any], state: State) -> None:
    """Add an order to its customer's total, and print that."""
    total = Decimal(state.get("total", "0")) + Decimal(order["amount"])
    state.set("total", str(total))
    print(f"{order['customer']}, {total}", flush=True)


# Regrouping writes the values as JSON, which has no decimals.
as_json = app.dataframe(orders).apply(lambda order: order | {"amount": str(order["amount"])})
as_json.group_by("customer").update(add, stateful=True)

if __name__ == "__main__":
    app.run()
