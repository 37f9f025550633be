"""A union's branch is named or certain, and a handler can tell which it was."""

import json

import pytest

from tests.records.formats.typed import encode, enum, handled, logical, record

_DEPOSITED, _WITHDRAWN = (record(name, amount="long") for name in ("Deposited", "CashWithdrawn"))
_MOVES = ["null", _DEPOSITED, _WITHDRAWN]
_NUMBERS = {"type": "map", "values": "long"}
_MONEY = logical("decimal", "bytes", precision=9, scale=2)
_MILLIS = logical("timestamp-millis")
_NOON = "2026-03-04T12:00:00+00:00"


def _handled(kind, value):
    return handled(record(x=kind), json.dumps({"x": value}))["x"]


def _problem(kind, value):
    return encode(record(x=kind), json.dumps({"x": value})).problem


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (_MOVES, {"amount": 5}),
        ([_DEPOSITED, record("Fee", amount="long", note=("string", ""))], {"amount": 5}),
        ([_DEPOSITED, _NUMBERS], {"amount": 5}),
        ([enum("A", "X"), enum("B", "X")], "X"),
        (["string", "bytes"], "abcd"),
        (["string", _MONEY], "1.5"),
        ([_MILLIS, "string"], _NOON),
        (["int", _MILLIS], 5),
        (["long", _NUMBERS], {"long": 5}),
        (["long", {"type": "map", "values": _NUMBERS}], {"map": {}}),
        ([record("A", y=_MOVES), record("B", y=_NUMBERS)], {"y": {"amount": 5}}),
        ([record(n, unit=("string", n[1:])) for n in ("AEUR", "BUSD")], {"unit": "EUR"}),
    ],
)
def test_a_value_that_fits_two_branches_is_parked(kind, value):
    assert "fits the branch" in _problem(kind, value)


@pytest.mark.parametrize(
    "value",
    [
        {"shop.CashWithdrawn": {"amount": 5}},
        {"CashWithdrawn": {"amount": 5}},
        {"@type": "CashWithdrawn", "amount": 5},
        {"@type": "Events$CashWithdrawn", "amount": 5},
        {"@class": "com.shop.CashWithdrawn", "amount": 5},
        {"$type": "cashWithdrawn", "amount": 5},
        {"$type": "Shop.CashWithdrawn, Shop.Events", "amount": 5},
        {"amount": 5, "move_type": "cash_withdrawn"},
    ],
)
def test_the_payload_names_the_branch_and_the_handler_gets_it(value):
    assert _handled(_MOVES, value) == {"@type": "shop.CashWithdrawn", "amount": 5}


@pytest.mark.parametrize(
    ("key", "kinds", "literal"),
    [
        ("kind", ["string", "string"], "cash_withdrawn"),
        ("kind", [("string", "in"), ("string", "out")], "out"),
        ("move", [("string", "deposited"), ("string", "cash-withdrawn")], "cash-withdrawn"),
        ("move", [enum("In", "plus"), enum("Out", "minus")], "minus"),
    ],
)
def test_a_literal_field_names_the_branch(key, kinds, literal):
    union = [record("Deposited", **{key: kinds[0]}), record("CashWithdrawn", **{key: kinds[1]})]
    assert _handled(union, {key: literal}) == {"@type": "shop.CashWithdrawn", key: literal}


def test_an_alias_or_the_full_name_names_a_record():
    union = [_DEPOSITED | {"aliases": ["plus"]}, _DEPOSITED | {"namespace": "bank"}]
    assert _handled(union, {"$type": "plus", "amount": 1})["@type"] == "shop.Deposited"
    assert _handled(union, {"$type": "bank.Deposited", "amount": 1})["@type"] == "bank.Deposited"
    assert "fits the branches" in _problem(union, {"$type": "Deposited", "amount": 1})


@pytest.mark.parametrize(
    ("value", "why"),
    [
        ({"@type": "Refunded", "amount": 5}, "$.x.@type is not in the schema, and does not name"),
        ({"@type": "CashWithdrawn", "amount": 0.5}, "$.x.amount has a fraction"),
        ({"CashWithdrawn": {}}, "$.x.CashWithdrawn.amount is missing"),
        ({"note": "Deposited", "amount": 5}, "$.x.note is not in the schema"),
    ],
)
def test_the_reason_is_about_the_named_branch(value, why):
    assert why in _problem(_MOVES, value)


def test_a_decimal_in_avros_json_encoding_is_not_read_as_digits():
    assert "must hold a number" in _problem(["null", _MONEY], {"bytes": "12"})


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (["int", "long"], 5),
        (["long", "double", _MONEY], 1.5),
        (["string", enum("A", "X")], "X"),
        ([enum("A", "X"), "string"], "X"),
        ([enum("A", "X"), enum("B", "Y")], "Y"),
        ([logical("date"), _MILLIS], _NOON),
        (["null", "boolean", "long", "string", _NUMBERS], "a"),
        ([_DEPOSITED, record("Closed", why="string")], {"why": "a"}),
        (["null", _NUMBERS], {"map": 1}),
    ],
)
def test_a_value_with_one_meaning_stays_plain(kind, value):
    assert _handled(kind, value) == value


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        ([enum("A", "X"), enum("B", "X")], {"shop.B": "X"}),
        (["string", "bytes"], {"bytes": "abcd"}),
        (["string", _MILLIS], {"long": _NOON}),
    ],
)
def test_a_handler_gets_the_name_of_a_scalar_that_could_be_another(kind, value):
    assert _handled(kind, value) == value


def test_an_optional_value_may_be_named_too():
    assert _handled(["null", "string"], {"string": "a"}) == "a"
    assert _handled(["null", _DEPOSITED], {"shop.Deposited": {"amount": 1}}) == {"amount": 1}


def test_the_event_type_names_the_top_level():
    assert handled(record("OrderPaid"), '{"@type":"Paid"}') == {}
    assert "does not name" in encode(record(), '{"@type":"Sent"}').problem
    assert handled([record("Sent"), record("Paid")], "{}") == {"@type": "shop.Paid"}


def test_nested_unions_do_not_take_exponential_time():
    below = ["null", "A", "B"]
    union, value = [record("A", y=below, z="int"), record("B", y=below, z="string")], None
    for _ in range(60):
        value = {"y": value, "z": "b"}
    assert _problem(union, value) is None
