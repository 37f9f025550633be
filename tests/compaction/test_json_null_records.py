"""The records of a payload that is JSON's null, and the writer's tombstones."""

import pytest
from sqlalchemy import create_engine

from bridge.core.relay.batching import single_rows
from bridge.records.digest import row_digests, stored_digests
from bridge.records.encoder import RowEncoder
from bridge.records.formats.cloudevents import CloudEventsFormat
from bridge.records.formats.formatter import Formatter
from bridge.records.outbound import exact_size
from bridge.records.topic_names import TopicNames
from bridge.testing import create_journal, make_events
from bridge.writer import Event, InvalidEventError, append, read_events
from tests.records.formats.encoding import SOURCE
from tests.records.formats.test_blocks import _FORMATS
from tests.records.rows import facts, row

_TOPICS = {name: facts(name) for name in ("states", "log")}
_JSON = "application/json"


def _records(stored, formatter=None, compacted=("states",)):
    """Encode a row as the relay does: in a page, which has a fast path."""
    names = TopicNames(app="shop", journal="orders", template="{tag}", compacted=compacted)
    page = RowEncoder(names, SOURCE, formatter=formatter).encode_page([stored], _TOPICS, 1)
    [encoded] = single_rows(page)
    assert encoded.problem is None
    assert encoded.size >= sum(map(exact_size, encoded.records))
    return encoded.records


def _null(*tags, content_type=_JSON):
    return row(payload=b"null", tags=tags, content_type=content_type, metadata=(("id", "e1"),))


def _digest(record):
    headers = {name: value and value.encode() for name, value in record.headers}
    return stored_digests(record.value, headers)


@pytest.mark.parametrize("name", [None, *_FORMATS])
def test_in_every_format_it_is_a_tombstone_that_equals_its_row(name):
    formatter = name and Formatter(SOURCE, *_FORMATS[name])
    stored = _null("states")
    [record] = _records(stored, formatter)
    [of_sql_null] = _records(stored._replace(payload=None), formatter)
    assert (record.key, record.value) == (of_sql_null.key, None)
    assert _digest(record) == row_digests(stored)


@pytest.mark.parametrize("formatter", [None, Formatter(SOURCE, CloudEventsFormat(SOURCE))])
def test_the_rows_other_topics_get_what_they_would_without_compaction(formatter):
    stored = _null("states", "log")
    tombstone, other = _records(stored, formatter)
    assert tombstone.value is None
    assert other.value is not None
    assert other == _records(stored, formatter, compacted=())[1]


@pytest.mark.parametrize(
    ("content_type", "value"),
    [
        ("Application/JSON; charset=utf-8", None),
        ("application/vnd.shop+json", None),
        ("text/plain;charset=utf-8", b"null"),
        ("application/octet-stream", b"null"),
        (None, b"null"),
    ],
)
def test_only_json_has_a_null(content_type, value):
    [record] = _records(_null("states", content_type=content_type))
    assert record.value == value


def test_the_writer_stores_a_tombstone_as_null():
    engine = create_engine("sqlite://")
    create_journal(engine)
    with engine.begin() as connection:
        append(
            connection,
            "ada",
            [Event.tombstone(type="Deleted", tags=["states"])],
            expected_sequence_nr=0,
        )
        [stored] = read_events(connection, "ada")
    engine.dispose()
    assert (stored.json(), stored.content_type, stored.tags) == (None, _JSON, ("states",))


def test_none_deletes_nothing_by_mistake():
    with pytest.raises(InvalidEventError) as refusal:
        make_events("ada", Event(type="Deleted", payload=None))
    assert "Event.tombstone" in refusal.value.hint


def test_a_handlers_test_gets_the_writers_tombstone_as_a_deletion():
    written = Event(type="Named", payload="null"), Event.tombstone(type="Deleted")
    received = make_events("ada", *written, compacted=True)
    assert [(event.payload, event.deleted) for event in received] == [(b"null", False), (b"", True)]


def test_a_handlers_test_gets_a_deletion_with_json_null_by_default():
    written = Event(type="Cleared", payload=b"null", content_type=_JSON)
    [received] = make_events("ada", written)
    assert (received.payload, received.deleted) == (b"null", True)
