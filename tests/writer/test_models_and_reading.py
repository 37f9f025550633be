"""Models as payloads, UUIDs as ids, and reading an entity back."""

import asyncio
import traceback
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from uuid import UUID

import pytest
from pydantic import BaseModel, ConfigDict, Field, computed_field
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from bridge.errors import ConfigError
from bridge.writer import (
    Event,
    InvalidEventError,
    RecordedEvent,
    SequenceConflictError,
    append,
    append_async,
    last_sequence_nr,
    last_sequence_nr_async,
    read_events,
    read_events_async,
)
from bridge.writer.encoding import encode_events

ID = UUID("0A1B2C3D-0000-4000-8000-000000000001")


class Placed(BaseModel):
    model_config = ConfigDict(extra="forbid")

    customer_id: UUID = Field(alias="customerId")
    total: Decimal
    weight: float = 1.5

    @computed_field
    def doubled(self) -> Decimal:
        return 2 * self.total


@dataclass
class Shipped:
    on: date


@dataclass
class Opaque:
    value: asyncio.Lock


PLACED = Placed(customerId=ID, total=Decimal("19.90"))


def test_a_model_is_stored_in_the_form_that_its_class_validates():
    events = [Event(payload=PLACED), Event(type="shipped.v2", payload=Shipped(date(2026, 1, 2)))]
    placed, shipped = encode_events("a", events, int)
    assert (placed["event_type"], placed["content_type"]) == ("Placed", "application/json")
    assert Placed.model_validate_json(placed["payload"]) == PLACED
    assert (shipped["event_type"], shipped["payload"]) == ("shipped.v2", b'{"on":"2026-01-02"}')


@pytest.mark.parametrize(
    ("event", "why"),
    [
        (Event(payload={}), "event type is empty"),
        (Event(type="t", payload=Placed), "payload is ModelMetaclass"),
        (Event(payload=Shipped("secret")), "cannot write this Shipped"),
        (Event(payload=Opaque("secret")), "cannot write this Opaque"),
        (Event(payload=PLACED.model_copy(update={"weight": float("nan")})), "written as JSON"),
        (PLACED, "Placed, not Event"),
    ],
)
def test_an_invalid_model_is_refused_without_its_values(event, why):
    with pytest.raises(InvalidEventError, match=why) as raised:
        encode_events("a", [event], int)
    assert "secret" not in "".join(traceback.format_exception(raised.value))


def test_an_entity_is_read_back_in_order_within_the_transaction(journal):
    first = Event(type="t", payload=b"\0\xff", tags=["b", "a,ü"], metadata={"k": "v"})
    with Session(journal.engine) as session:
        assert (read_events(session, ID), last_sequence_nr(session, ID)) == ([], 0)
        append(session, ID, [first, Event(payload=PLACED)], expected_sequence_nr=0, now_ms=int)
        append(session, "other", [first] * 3, expected_sequence_nr=0)
        one, two = read_events(session, str(ID))
        assert one == RecordedEvent(
            persistence_id="0a1b2c3d-0000-4000-8000-000000000001",
            sequence_nr=1,
            type="t",
            payload=b"\0\xff",
            content_type="application/octet-stream",
            tags=("b", "a,ü"),
            metadata={"k": "v"},
            timestamp_ms=0,
        )
        assert (two.sequence_nr, two.json()["total"]) == (2, "19.90")
        assert read_events(session, ID, after=1) == [two]
        assert last_sequence_nr(session, ID) == 2
        with pytest.raises(SequenceConflictError) as raised:
            append(session, ID, [first], expected_sequence_nr=1)
        assert raised.value.persistence_id == str(ID)


def test_an_entity_is_read_back_with_asyncio(journal):
    async def work():
        engine = journal.async_engine()
        async with AsyncSession(engine) as session:
            await append_async(session, ID, [Event(payload=PLACED)] * 3, expected_sequence_nr=0)
            events = await read_events_async(session, ID, after=1)
            last = await last_sequence_nr_async(await session.connection(), ID)
            with pytest.raises(ConfigError, match="await read_events_async"):
                read_events(session, ID)
        await engine.dispose()
        return [event.sequence_nr for event in events], last

    assert asyncio.run(work()) == ([2, 3], 3)


def test_an_entity_is_read_from_another_schema(pg_journal):
    with pg_journal.engine.begin() as connection:
        append(connection, ID, [Event(payload=PLACED)], expected_sequence_nr=0)
        connection.execute(text("CREATE SCHEMA log; ALTER TABLE bridge_events SET SCHEMA log"))
        assert last_sequence_nr(connection, ID, schema="log") == 1
        assert [event.type for event in read_events(connection, ID, schema="log")] == ["Placed"]


@pytest.mark.parametrize("read", [read_events, last_sequence_nr])
def test_reading_checks_its_arguments(lite_journal, read):
    with pytest.raises(ConfigError, match=f"{read.__name__} got Engine"):
        read(lite_journal.engine, ID)
    with pytest.raises(InvalidEventError, match=f"{read.__name__}: persistence id is float"):
        read(lite_journal.engine, 7.0)
