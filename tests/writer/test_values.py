"""Values that JSON lacks, and ids that are not strings."""

import dataclasses
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, NamedTuple
from uuid import UUID

import pytest
from django.utils.functional import lazy, lazystr
from pydantic import BaseModel, PlainSerializer

from bridge.testing import make_events
from bridge.writer import Event, InvalidEventError, append, last_sequence_nr, read_events


def stored(payload):
    return make_events("a", Event(type="T", payload=payload))[0].payload.decode()


@pytest.mark.parametrize(
    ("value", "string"),
    [
        (UUID(int=1), "00000000-0000-0000-0000-000000000001"),
        (Decimal("19.90"), "19.90"),
        (datetime(2026, 1, 2, 3, 4, 5, 6, UTC), "2026-01-02T03:04:05.000006Z"),
        (datetime(2026, 1, 2, 3, 4, 5), "2026-01-02T03:04:05"),
        (date(2026, 1, 2), "2026-01-02"),
        (time(3, 4, 5), "03:04:05"),
        (timedelta(seconds=90), "PT1M30S"),
        (lazystr("grüß"), "grüß"),
        (Enum("State", {"PAID": "paid"}).PAID, "paid"),
        (Enum("Rate", {"FULL": Decimal("0.19")}).FULL, "0.19"),
    ],
)
def test_a_dict_and_a_model_write_a_value_alike(value, string):
    kind = str if string == "grüß" else type(value)
    typed = dataclasses.make_dataclass("Typed", [("v", list[kind])], frozen=True, slots=True)
    untyped = dataclasses.make_dataclass("Untyped", [("v", Any)])
    payloads = ({"v": [value]}, typed([value]), untyped((value,)))
    assert {stored(payload) for payload in payloads} == {f'{{"v":["{string}"]}}'}


@pytest.mark.parametrize(
    ("payload", "message"),
    [
        ({1: "a"}, "key of type int, not str.*convert the keys"),
        ({UUID(int=1): "a"}, "key of type UUID, not str.*convert the keys"),
        ({"a": Decimal("NaN")}, "NaN or infinite"),
    ],
)
def test_what_a_dict_still_cannot_hold(payload, message):
    with pytest.raises(InvalidEventError, match=f"(?s){message}"):
        stored(payload)


class Pair(NamedTuple):
    label: str
    count: int


class Labelled(BaseModel, extra="allow", frozen=True):
    labels: dict[str, Any]
    pair: Pair


def test_lazy_strings_are_evaluated_in_a_copy():
    word = lazystr("a")
    model = Labelled.model_construct(labels={"k": {word}}, pair=Pair(word, 1), more=word)
    assert stored(model) == '{"labels":{"k":["a"]},"pair":["a",1],"more":"a"}'
    assert model.pair.label is model.more is word
    assert stored(word) == "a"


def test_a_serializer_gets_a_lazy_string_as_it_is():
    class Own(BaseModel):
        v: Annotated[Any, PlainSerializer(lambda value: isinstance(value, str))]

    assert stored(Own(v=lazystr("a"))) == '{"v":false}'


def test_a_lazy_value_of_another_type_is_refused():
    with pytest.raises(InvalidEventError, match="not JSON serializable"):
        stored({"v": lazy(list, list)()})


@pytest.mark.parametrize("given", [0, -7, 2**64, UUID(int=1)])
def test_an_id_names_the_entity_of_its_string(lite_journal, given):
    event = Event(type="T", payload={})
    with lite_journal.engine.begin() as connection:
        append(connection, given, [event], expected_sequence_nr=0)
        append(connection, str(given), [event], expected_sequence_nr=1)
        assert last_sequence_nr(connection, given) == 2
        assert [one.persistence_id for one in read_events(connection, given)] == [str(given)] * 2
    assert make_events(given, event)[0].persistence_id == str(given)
