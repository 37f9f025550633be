"""Schemas that refer to each other, and `bridge schema check --offline`."""

import json

import fastavro
import pytest

from bridge.errors import ConfigError
from bridge.ops.check.schemas import check_folder
from bridge.records.formats.avro.folder import load_schemas, read_folder
from tests.records.formats.typed import enum, handled, logical, record

_CURRENCY = enum("common.Currency", "EUR")
_MONEY = record("Money", cents="long", currency="common.Currency")
_PAID = record(total="Money", tip=(["null", "shop.Money"], None))
_PAYLOAD = '{"total":{"cents":1,"currency":"EUR"}}'


def _write(folder, files):
    for name, source in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / f"{name}.avsc").write_text(json.dumps(source))
    return folder


@pytest.mark.parametrize(
    "files",
    [
        {"Paid": _PAID, "Money": _MONEY, "zz": _CURRENCY, "key": "string"},
        {"all": [_PAID, _MONEY, _CURRENCY]},
        {"Paid": [_CURRENCY, _MONEY, _PAID], "Sent": [_CURRENCY, _MONEY, record("Sent")]},
        {"Paid": _PAID, "Sent": record("Sent", c=_CURRENCY, m=_MONEY)},
        {"Paid": _PAID, "common/v1/types": [_MONEY, _CURRENCY], "old/Paid": {"type": "?"}},
        {"a/Paid": _PAID, "b/Money": _MONEY, "b/c": _CURRENCY, "..data/Paid": _PAID},
    ],
)
def test_what_is_registered_is_self_contained(tmp_path, files):
    schema = load_schemas(_write(tmp_path, files))["Paid"]
    assert handled(schema, _PAYLOAD) == {"total": {"cents": 1, "currency": "EUR"}, "tip": None}
    assert fastavro.parse_schema(json.loads(schema.text))["name"] == "shop.Paid"


def test_files_may_refer_to_each_other_in_a_circle(tmp_path):
    files = {"Paid": record(x=["null", "Sent"]), "Sent": record("Sent", x="Paid")}
    found = read_folder(_write(tmp_path, files))
    assert handled(found.schemas["Paid"], '{"x":{"x":{"x":null}}}') == {"x": {"x": {"x": None}}}


def test_listed_records_with_one_short_name_are_for_their_full_names(tmp_path):
    files = {"a": [record(), record("Sent")], "b": [record() | {"namespace": "bank"}]}
    assert sorted(load_schemas(_write(tmp_path, files))) == ["Sent", "bank.Paid", "shop.Paid"]


def test_subfolders_add_event_types_but_neither_replace_one_nor_stop_a_relay(tmp_path):
    files = {"Paid": record(), "v0/Paid": record(x="int"), "v0/Sent": record("Sent")}
    files |= {"v0/Lost": record("Lost", x="enum"), "a/Twice": record("A"), "b/Twice": record("B")}
    found = read_folder(_write(tmp_path, files))
    assert (sorted(found.schemas), found.parts) == (["Paid", "Sent"], {"Sent"})
    assert json.loads(found.schemas["Paid"].text) == record()
    assert {file.stem: fault[:24] for file, fault in found.faults.items()} == {
        "Lost": "a field's type must be {",
        "Twice": "another file is for even",
    }


def test_a_shared_type_keeps_its_namespace(tmp_path):
    files = {"Paid": record(x="Plain"), "Plain": enum("Plain", "A")}
    source = json.loads(load_schemas(_write(tmp_path, files))["Paid"].text)
    assert source["fields"][0]["type"] == enum("Plain", "A") | {"namespace": ""}


def test_a_file_uses_its_own_definition_and_none_is_guessed(tmp_path):
    files = {name: record(name, x=enum("Kind", name)) for name in ("Paid", "Sent")}
    for name, schema in load_schemas(_write(tmp_path, files)).items():
        assert json.loads(schema.text) == files[name]
    with pytest.raises(ConfigError, match=r'Lost\.avsc: the type "shop\.Kind" has two different'):
        load_schemas(_write(tmp_path, {"Lost": record("Lost", x="Kind")}))


def test_a_wrong_namespace_is_named(tmp_path):
    files = {"Paid": record(x="Currency"), "Currency": _CURRENCY}
    with pytest.raises(ConfigError, match=r'"shop\.Currency" is not defined; did you mean "common'):
        load_schemas(_write(tmp_path, files))


def test_a_folder_needs_a_record(tmp_path):
    with pytest.raises(ConfigError, match="is a record"):
        load_schemas(_write(tmp_path, {"Currency": _CURRENCY, "key": "string"}))


@pytest.mark.parametrize(
    ("source", "why"),
    [
        (record(**{"order-id": "int"}), "the field name 'order-id' must be"),
        (record(x=("int", "1")), "the default of field x is not of its type"),
        (enum("Kind", "A", "A"), "it has the symbol A twice"),
    ],
)
def test_a_schema_that_java_refuses_fails_the_check_but_stops_no_relay(tmp_path, source, why):
    _write(tmp_path, {"Paid": source, "Sent": record("Sent")})
    assert "Sent" in load_schemas(tmp_path)
    for strict, level in ((True, "error"), (False, "warning")):
        first, second = check_folder(tmp_path, strict=strict)
        assert (first.level, second.level) == (level, "ok")
        assert "Paid.avsc" in first.what
        assert why in first.what


def test_the_check_warns_of_logical_types_that_readers_ignore(tmp_path):
    source = record(at="long", price=logical("decimal", "bytes"))
    source["fields"][0]["logicalType"] = "timestamp-millis"
    found = [(r.level, r.what) for r in check_folder(_write(tmp_path, {"Paid": source}))]
    assert found == [
        ("warning", 'readers ignore the logicalType of field at: move it into its "type"'),
        ("warning", "logical type decimal is unknown or invalid, so readers get a plain bytes"),
        ("ok", "shop.Paid is a valid schema"),
    ]
