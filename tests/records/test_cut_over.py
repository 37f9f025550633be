"""Event ids as Debezium writes them, and the notes of a cut-over."""

import base64
import uuid
from dataclasses import replace

import pytest

from bridge.errors import OperatorError
from bridge.records.cut_over import (
    ConnectorEvent,
    CutOver,
    TopicEnd,
    encode_events,
    event_id_digest,
)

_ID = uuid.UUID("8f14e45f-ceea-467a-9a36-dedd4bea2543")
_BASE64 = base64.b64encode(_ID.bytes).decode()


@pytest.mark.parametrize(
    ("stored", "header"),
    [
        (str(_ID), str(_ID).upper()),
        (str(_ID), f'"{_ID}"'),
        (str(_ID), _BASE64),
        (str(_ID), f'{{"schema":{{"type":"bytes"}},"payload":"{_BASE64}"}}'),
        ("7", '{"schema":{"type":"int64"},"payload":7}'),
        ('"unbalanced', '"unbalanced'),
    ],
)
def test_an_id_has_one_digest_with_every_header_converter(stored, header):
    assert event_id_digest(header.encode()) == event_id_digest(stored.encode())
    assert event_id_digest(header.encode()) != event_id_digest(str(uuid.uuid4()).encode())


def test_many_events_are_stored_in_small_notes():
    events = [ConnectorEvent(t, b"%036d" % n, n, n or None) for t in "ab" for n in range(5_000)]
    begun = CutOver({"a": TopicEnd("id", (3, 4))}, tuple(encode_events(events)))
    finished = replace(begun, finished=True)
    notes = begun.notes() | finished.notes()

    assert max(map(len, notes.values())) < 65_536
    assert CutOver.from_notes(notes) == finished
    assert list(finished.events()) == events
    assert [finished.end(*at) for at in (("a", 1), ("a", 2), ("b", 0))] == [4, 0, 0]

    with pytest.raises(OperatorError, match="cannot be read"):
        CutOver.from_notes(notes | {"cut-over": notes["cut-over"][:-3]})
    del notes["cut-over/1"]
    with pytest.raises(OperatorError, match="has lost its record note/cut-over/1"):
        CutOver.from_notes(notes)
