"""A typed handler gets the values that were appended, or the append is refused."""

import asyncio
import dataclasses
import json
from collections import deque
from collections.abc import Sequence
from datetime import UTC, datetime
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, NotRequired, TypedDict

import pydantic
import pytest
import typing_extensions
from django.utils.datastructures import MultiValueDict
from hypothesis import given, seed, settings
from hypothesis import strategies as st
from pydantic import (
    AfterValidator,
    AliasChoices,
    AliasGenerator,
    AliasPath,
    BaseModel,
    ConfigDict,
    Field,
    Json,
    PlainSerializer,
    RootModel,
    SecretStr,
    TypeAdapter,
    computed_field,
    create_model,
)
from pydantic.alias_generators import to_camel, to_pascal

from bridge.projections import Dispatcher
from bridge.projections.stores.base import HandlerMisuseError
from bridge.testing import make_events
from bridge.writer import Event, InvalidEventError
from tests.logs.capture import capture_logs


def handled(model, payload):
    """Return the argument of a typed handler after an append of `payload`."""
    got, handler = [], Dispatcher()

    async def note(payload):
        got.append(payload)

    note.__annotations__["payload"] = model
    handler.on("T")(note)
    with capture_logs() as logs:
        (event,) = make_events("a", Event(type="T", payload=payload))
    assert logs == []
    asyncio.run(handler(event))
    return got[0]


def stored(payload):
    return json.loads(make_events("a", payload)[0].payload)


def one_field(kind, field=..., **config):
    return create_model("One", __config__=ConfigDict(**config), value=(kind, field))


ALIASES = [
    lambda _: {},
    lambda name: {"alias": f"{name}-both"},
    lambda name: {"serialization_alias": f"{name}-out"},
    lambda name: {"validation_alias": f"{name}-in"},
    lambda name: {"serialization_alias": f"{name}-out", "validation_alias": f"{name}-in"},
    lambda name: {"validation_alias": AliasPath("shared", name, 1)},
    lambda name: {"validation_alias": AliasChoices(AliasPath(f"{name}-in", -1), f"{name}-old")},
    lambda name: {"validation_alias": AliasChoices(f"{name}-in", name)},
]
CONFIGS = [
    {},
    {"extra": "forbid"},
    {"strict": True},
    {"populate_by_name": True},
    {"validate_by_alias": False, "validate_by_name": True},
    {"alias_generator": to_camel},
    {"alias_generator": AliasGenerator(serialization_alias=to_camel), "extra": "forbid"},
    {"alias_generator": AliasGenerator(serialization_alias=to_camel, validation_alias=to_pascal)},
]
LEAVES = [
    (int, st.integers()),
    (str, st.text(st.characters(codec="utf-8"), max_size=5)),
    (float, st.floats(allow_nan=False, allow_infinity=False)),
    (Decimal, st.decimals(allow_nan=False, allow_infinity=False)),
    (datetime, st.datetimes(timezones=st.just(UTC))),
    (bytes, st.text("aü", max_size=3).map(str.encode)),
    (frozenset[int], st.frozensets(st.integers(), max_size=3)),
]
CONTAINERS = [
    lambda kind, value: (kind, value),
    lambda kind, value: (kind | None, value),
    lambda kind, value: (list[kind], [value, value]),
    lambda kind, value: (Sequence[kind], [value]),
    lambda kind, value: (dict[str, kind], {"key": value}),
    lambda kind, value: (tuple[int, kind], (1, value)),
    lambda kind, value: (NamedTuple("Pair", [("first", int), ("second", kind)]), (1, value)),
    lambda kind, value: (bool | list[kind], [value]),
    lambda kind, value: (RootModel[kind], RootModel[kind].model_construct(value)),
]


@st.composite
def instances(draw, depth=2):
    """Draw a class whose fields all default to None, and an instance without a default."""
    fields, values = {}, {}
    for name in ("first_field", "second_field")[: draw(st.integers(1, 2))]:
        if depth and draw(st.booleans()):
            value = draw(instances(depth - 1))
            kind, value = draw(st.sampled_from(CONTAINERS))(type(value), value)
        else:
            kind, strategy = draw(st.sampled_from(LEAVES))
            value = draw(strategy)
        fields[name] = (kind, Field(None, **draw(st.sampled_from(ALIASES))(name)))
        values[name] = value
    config = ConfigDict(**draw(st.sampled_from(CONFIGS)))
    if draw(st.booleans()):
        instance = create_model(f"Model{depth}", __config__=config, **fields).model_construct()
    else:
        namespace = {"__annotations__": {name: kind for name, (kind, _) in fields.items()}}
        namespace |= {name: field for name, (_, field) in fields.items()}
        model = pydantic.dataclasses.dataclass(type(f"Data{depth}", (), namespace), config=config)
        instance = object.__new__(model)
    vars(instance).update(values)
    return instance


@seed(33)
@settings(max_examples=60, deadline=None, database=None)
@given(instances())
def test_any_aliases_arrive_and_the_stored_json_is_pydantics(written):
    assert handled(type(written), written) == written
    by_pydantic = TypeAdapter(type(written)).dump_python(written, mode="json", by_alias=True)
    assert stored(written) == by_pydantic


class Cat(BaseModel):
    kind: Literal["cat"] = Field("cat", serialization_alias="Kind")
    size: int = Field(0, serialization_alias="Size")


class Dog(BaseModel):
    kind: Literal["dog"] = Field("dog", serialization_alias="Kind")
    height: int = Field(0, serialization_alias="Size")


class Tree(BaseModel):
    children: list[Tree] = Field([], serialization_alias="Children")


class Swapped(BaseModel):
    a: int = Field(0, serialization_alias="b")
    b: int = Field(0, serialization_alias="a")


class Computed(BaseModel, extra="forbid"):
    value: int = Field(0, serialization_alias="Value")
    scratch: int = Field(0, exclude=True)
    _cache: object = pydantic.PrivateAttr(default_factory=object)

    @computed_field
    def double(self) -> int:
        return 2 * self.value


class Keys(typing_extensions.TypedDict):
    size: NotRequired[Annotated[int, Field(serialization_alias="Size")]]


Revealed = Annotated[SecretStr, PlainSerializer(lambda secret: secret.get_secret_value())]


@pytest.mark.parametrize(
    "written",
    [
        one_field(Cat | Dog)(value=Dog(height=3)),
        one_field(Annotated[Cat | Dog, Field(discriminator="kind")])(value=Dog(height=3)),
        Tree(children=[Tree(children=[Tree()])]),
        one_field(deque[Cat])(value=[Cat(size=3)]),
        Swapped(a=1, b=2),
        Computed(value=2),
        one_field(Keys)(value={"size": 3}),
        one_field(Json[list[Cat]])(value='[{"size": 3}]'),
        one_field(Revealed)(value="hunter2"),
        one_field(bytes, ser_json_bytes="base64", val_json_bytes="base64")(value=b"\xff"),
        one_field(int, Field(0, serialization_alias="Value"), extra="allow")(value=1, more=2),
    ],
    ids=repr,
)
def test_special_models_arrive(written):
    assert dict(handled(type(written), written)) == dict(written)


class Kitten(Cat):
    age: int


class Home(typing_extensions.TypedDict):
    pet: Cat


class Left(BaseModel):
    value: int = 0


class Right(BaseModel):
    value: int = 0


@pydantic.dataclasses.dataclass
class Excluding:
    value: str = Field("", exclude=True)


@dataclasses.dataclass
class NotInitialised:
    value: list[str] = dataclasses.field(init=False, default_factory=list)

    def filled(self):
        self.value.append("hunter2")
        return self


@pytest.mark.parametrize(
    ("written", "why"),
    [
        (Computed(scratch=1), "scratch is left out"),
        (one_field(list[Excluding])(value=[Excluding("hunter2")]), "value.value is left out"),
        (one_field(dict[str, SecretStr])(value={"hunter2": "hunter2"}), "value is a secret"),
        (one_field(Any)(value=one_field(SecretStr)(value="hunter2")), "value is a secret"),
        (one_field(Cat)(value=Kitten(age=1)), "value is Kitten, read as Cat"),
        (one_field(Left | Right)(value=Right()), "value is Right, read as Left"),
        (one_field(bytes, ser_json_bytes="base64")(value=b"hunter2"), "value is stored as base64"),
        (one_field(Any)(value=[float("nan")]), "NaN|written as JSON"),
        (NotInitialised().filled(), "value is left out"),
        (one_field(Home)(value={"pet": Kitten(age=1)}), "value is Kitten, stored as Cat"),
        (one_field(Any)(value={1: "a", "1": "b"}), "value has keys that are the same"),
        (one_field(dict[SecretStr, int])(value={"hunter2": 1}), "value is a secret"),
    ],
)
def test_a_model_that_would_lose_a_value_is_refused(written, why):
    with pytest.raises(InvalidEventError, match=why) as refusal:
        stored(written)
    assert "hunter2" not in str(refusal.value)


def test_an_intended_loss_is_stored_as_the_hint_says():
    model = one_field(SecretStr)(value="hunter2")
    with pytest.raises(InvalidEventError) as refusal:
        stored(model)
    payload = eval(refusal.value.hint.partition("its payload ")[2])
    assert stored(Event(type="T", payload=payload)) == {"value": "**********"}


def test_form_data_with_several_values_for_a_key_is_refused():
    assert stored(Event(type="T", payload=MultiValueDict({"a": ["1"]}))) == {"a": "1"}
    with pytest.raises(InvalidEventError, match="has several"):
        stored(Event(type="T", payload={"form": MultiValueDict({"a": ["1", "2"]})}))


@pytest.mark.parametrize(
    ("written", "why"),
    [
        (one_field(bytes)(value=b"\xff"), "cannot write"),
        (one_field(float)(value=float("inf")), "written as JSON"),
    ],
)
def test_a_value_that_json_cannot_hold_is_refused(written, why):
    with pytest.raises(InvalidEventError, match=why):
        stored(written)


def test_an_append_runs_no_code_of_a_model_but_its_serializers_once():
    calls = []

    def noting(name):
        return lambda value=0: calls.append(name) or value

    @dataclasses.dataclass
    class Inner:
        def __post_init__(self):
            calls.append("__post_init__")

    class Outer(BaseModel):
        inner: Inner
        value: Annotated[int, AfterValidator(noting("validator")), PlainSerializer(noting("dump"))]
        scratch: int = Field(default_factory=lambda: calls.append("factory") or 0, exclude=True)

        @pydantic.model_validator(mode="after")
        def check(self):
            return noting("model_validator")(self)

        def model_post_init(self, _context):
            calls.append("model_post_init")

    written = Outer(inner=Inner(), value=1)
    calls.clear()
    assert stored(written) == {"inner": {}, "value": 1}
    assert calls == ["dump"]


def test_intended_conversions_are_stored():
    at = datetime(2026, 1, 1, microsecond=5, tzinfo=UTC)
    seconds = Annotated[datetime, PlainSerializer(lambda at: int(at.timestamp()))]
    assert stored(one_field(seconds)(value=at)) == {"value": 1767225600}
    assert stored(one_field(Any)(value={1: (at,)})) == {
        "value": {"1": ["2026-01-01T00:00:00.000005Z"]}
    }
    one_way = one_field(Annotated[int, PlainSerializer(lambda cents: f"{cents} ct")])
    assert stored(one_way(value=5)) == {"value": "5 ct"}
    with pytest.raises(HandlerMisuseError, match="int_parsing"):
        handled(one_way, one_way(value=5))


class Foreign(BaseModel):
    name: str = Field("", validation_alias="displayName")
    login: str = Field("", validation_alias="name")
    tag: str = Field("", validation_alias=AliasPath("tag", 0))


@pytest.mark.parametrize(
    "payload",
    [
        {"displayName": "Ann", "name": "ann1", "tag": ["a", "b"]},
        {"name": "ann1"},
        {"displayName": "Ann"},
    ],
)
def test_another_producers_payload_is_read_by_its_validation_aliases(payload):
    assert handled(Foreign, payload) == Foreign.model_validate(payload)


@pytest.mark.parametrize("payload", [b"{", b"\xff", b"[]", b'{"Size": "big"}', b"[" * 100_000])
def test_a_bad_payload_fails_also_with_aliases(payload):
    with pytest.raises(HandlerMisuseError, match="not a valid Cat"):
        handled(Cat, payload)


class Line(TypedDict, total=False):
    count: Annotated[int, Field(gt=0)]


class Ordered(Line):
    lines: list[Line] | None
    gift: NotRequired[Annotated[Line, "note"]]


class Folder(TypedDict):
    folders: list[Folder]


def test_a_typed_dict_is_validated():
    written = Ordered(lines=[Line(count=2), Line()])
    assert handled(Ordered, written) == written
    with pytest.raises(HandlerMisuseError, match=r"lines \(missing\), gift.count \(greater_than\)"):
        handled(Ordered, {"gift": {"count": 0}})


def test_a_recursive_typed_dict_is_validated():
    assert handled(Folder, {"folders": []}) == {"folders": []}
