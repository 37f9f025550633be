"""Paths into JSON, patterns and messages in a journal's configuration."""

import pytest
from pydantic import ValidationError

from bridge.config import Journal
from bridge.layouts.references import reference, written

_CUSTOM = {"persistence_id": "key", "payload": "body", "event_id": "id", "tags": ["all"]}


def _journal(columns=None, **keys):
    own = {"url": "postgresql://db/shop", "layout": "custom", "ordering": "wal", "source": "/s"}
    return Journal.model_validate(own | keys | {"columns": _CUSTOM | (columns or {})})


@pytest.mark.parametrize(
    ("text", "column", "members", "header"),
    [
        ("body", "body", (), "body"),
        ('body."a"."cap-id"', "body", ("a", "cap-id"), "cap-id"),
        ('body."a.b"."c"', "body", ("a.b", "c"), "c"),
        ('$."id"', "$", ("id",), "id"),
        ("a$.b", "a$.b", (), "a$.b"),
    ],
)
def test_a_reference_is_parsed_and_written_back(text, column, members, header):
    assert (*reference(text), reference(text).header) == (column, members, header)
    assert written(column, members) == text


@pytest.mark.parametrize(
    ("columns", "keys", "message"),
    [
        ({"payload": 'body."a".b'}, {}, "is not a valid path"),
        ({"payload": 'body."a".."b"'}, {}, "is not a valid path"),
        ({"payload": '$."a"'}, {}, "needs message_prefix"),
        ({"payload": 'body."a"', "payload_format": "bytes"}, {}, "must be text"),
        ({"sequence_nr": 'body."n"'}, {}, "is not a valid SQL name"),
        ({"sequence_nr": "n", "persistence_id": 'body."k"'}, {}, "`sequence_nr: false`"),
        ({"event_id": False}, {}, "only it identifies an event"),
        ({"event_type": True}, {}, "or false if there is none"),
        ({"headers": ['body."a"."id"']}, {}, "two values would become the header id"),
        ({"sequence_nr": "n", "optional_key": True}, {}, "without sequence numbers"),
        ({}, {"message_prefix": "outbox"}, "a message has no columns"),
        ({}, {"message_prefix": "outbox", "ordering": "auto"}, "needs `ordering: wal`"),
        ({}, {"message_prefix": "bridge"}, "the relay's own"),
    ],
)
def test_a_mistake_is_refused(columns, keys, message):
    with pytest.raises(ValidationError) as refused:
        _journal(columns, **keys)
    assert message in str(refused.value.errors())


def test_the_event_id_is_a_header_and_the_key_of_a_table_without_one():
    layout = _journal({"persistence_id": None}).effective_layout
    assert (layout.persistence_id, layout.headers) == (("id",), ("id",))


def test_false_removes_a_column_of_the_layout():
    given = {"url": "postgresql://db/shop", "layout": "debezium-outbox", "source": "/s"}
    journal = Journal.model_validate(given | {"columns": {"event_type": False}})
    assert "type" not in journal.effective_layout.names


@pytest.mark.parametrize("name", ["none", "false", "a$.b", "a.b", "$", "$.id", "$schema", "$table"])
def test_every_name_that_the_releases_accepted_is_still_a_column(name):
    layout = _journal({"event_type": name, "headers": [name]}, ordering="auto").effective_layout
    assert name in layout.names
    assert reference(layout.event_type).header == name
