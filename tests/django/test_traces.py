"""A trace runs from Django's connection to a handler on the thread of a `DjangoStore`."""

import asyncio

import pytest
from django.db import connection, transaction

from bridge.core.projection.offsets import PartitionKey
from bridge.django import DjangoStore
from bridge.projections import Projection
from bridge.projections.stores.base import opened
from bridge.writer import Event, append, read_events
from tests.projections.handlers.test_handlers import TOPIC, new_applier, new_record
from tests.tracing.recording import recorded_spans


@pytest.mark.usefixtures("migrated")
@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
@pytest.mark.parametrize("delivery", ["exactly_once", "at_least_once"])
def test_request_and_handler_are_in_one_trace(delivery):
    async def project(handler, record):
        store = DjangoStore()
        applier = new_applier(Projection("totals", ["orders"], handler, store, delivery))
        async with opened(store):
            claim = await store.claim(PartitionKey("totals", TOPIC, 0), "id", 0)
            await applier.apply(claim, [record])

    with recorded_spans() as spans:
        with spans.start("request"), transaction.atomic():
            append(connection, "anna", [Event(type="Placed", payload={})], expected_sequence_nr=0)
            [stored] = read_events(connection, "anna")
        record = new_record(1, 0)
        record.headers.append(("traceparent", stored.metadata["traceparent"].encode()))
        asyncio.run(project(spans.work, record))
    assert spans.ancestors("work") == ["request", "append", f"process {TOPIC}", "work"]
