"""Metadata under the names of bridge's headers is published, and replaces none of them."""

import pytest

from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.core.relay.batching import EncodedBlock, single_rows
from bridge.records.encoder import RowEncoder
from bridge.records.formats.cloudevents import CloudEventsFormat
from bridge.records.formats.formatter import Formatter
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames
from bridge.records.user_headers import with_user_headers

_NAMES = TopicNames(app="shop", journal="orders", template="{tag}")
_TOPICS = {"t": TopicFacts("t", "id", 3, 10_000, -1, 2**63 - 1, 2**63 - 1, append_time=False)}


def _row(**metadata):
    pairs = tuple(sorted(metadata.items()))
    return JournalRow("a", 1, b"{}", ("t",), 5, "Placed", "application/json", pairs, ())


def _headers(row, formatter=None):
    encoder = RowEncoder(_NAMES, "/shop", formatter=formatter)
    [block], [single] = encoder.encode_page([row], _TOPICS, 0), encoder.encode([row], _TOPICS, 0)
    assert isinstance(block, EncodedBlock)
    assert list(single_rows([block])[0].records) == list(single.records)
    headers = single.records[0].headers
    assert len(dict(headers)) == len(headers)
    return dict(headers)


def test_a_stored_content_type_replaces_that_of_the_layout():
    stored = {"content-type": "text/xml"}
    assert _headers(_row(**stored)) == _headers(_row()) | stored
    spelled = {"Content-Type": "text/xml"}
    assert _headers(_row(**spelled)) == _headers(_row()) | stored | spelled


def test_an_envelope_keeps_its_own_content_type_and_names_the_stored_one():
    formatter = Formatter("/shop", CloudEventsFormat("/shop"))
    row = _row(**{"content-type": "text/xml"})
    assert _headers(row, formatter)["content-type"].startswith("application/cloudevents+json")
    [encoded] = RowEncoder(_NAMES, "/shop", formatter=formatter).encode([row], _TOPICS, 0)
    assert b'"datacontenttype":"text/xml"' in encoded.records[0].value


def test_no_header_of_bridge_can_be_forged():
    own = _headers(_row())
    names = {*own, "CE_ID", "bridge_late", "bridge_transaction", "bridge_format"} - {"content-type"}
    found = _headers(_row(**dict.fromkeys(names, "x")))
    assert found == own | {f"user_{name}": "x" for name in names}


def test_other_cloudevents_attributes_keep_their_names():
    assert _headers(_row(ce_dataschema="urn:a")) == _headers(_row()) | {"ce_dataschema": "urn:a"}


def test_a_renamed_header_displaces_no_other():
    found = _headers(_row(ce_id="1", user_ce_id="2"))
    assert (found["user_user_ce_id"], found["user_ce_id"]) == ("1", "2")


@pytest.mark.parametrize("name", ["ce_id", "content-type", "Content-Type"])
def test_renaming_twice_changes_nothing_and_keeps_a_row_unreadable(name):
    once = with_user_headers(UnreadableRow.of(_row(**{name: "x"}), "why"))
    assert (with_user_headers(once), once.reason) == (once, "why")
