"""Seeded pages of irregular rows get the records that they have always got.

`recorded_bytes.json` has a digest of each format's records and reasons for parking. After an
intended change, this renews them:

    python -m tests.records.test_recorded_bytes > tests/records/recorded_bytes.json
"""

import json
import re
import sys
from hashlib import sha256
from pathlib import Path
from random import Random

import pytest

from bridge.core.model.limits import EventLimits
from bridge.core.model.partitioners import KEY_HASHES
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.core.relay.batching import single_rows
from bridge.kafka.produce.bulk.batches import PendingRecords
from bridge.kafka.record_formats import formatter_of
from bridge.records.encoder import RowEncoder
from bridge.records.formats.formatter import Formatter
from bridge.records.topic_names import TopicNames
from bridge.records.transactions import TransactionRecords
from tests.records.formats.encoding import SOURCE
from tests.records.formats.test_blocks import _FORMATS
from tests.records.formats.test_shaped import _config
from tests.records.rows import facts

_GOLDEN = Path(__file__).with_name("recorded_bytes.json")
_SEEDS = 150
_NOW_MS = 1_800_000_000_000
_SHAPES = {
    "shaped": {"value": {"data": "body", "id": "id"}, "headers": {"x": "note"}},
    "placed headers": {"headers": {"x": "note"}},
    "placed ce_id": {"headers": {"ce_id": "note"}},
}
_NAMES = ["raw", *_FORMATS, *_SHAPES]
_TOPICS = {
    "a": facts("a"),
    "b": facts("b", partitions=5),
    "c": facts("c", max_message_bytes=900),
    "dated": facts("dated", retention_ms=86_400_000, after_ms=3_600_000),
    "state": facts("state", partitions=3),
    "broken": "its name collides with another topic's",
}
# The first choice of each field is the usual one.
_FIELDS = {
    "persistence_id": ["order-1", "é" * 40, "7", "", "a\0b", "\udc80", "k" * 300],
    "sequence_nr": [1, 0, 12_345, 2**62],
    "payload": [
        *(b'{"kind": "Paid"}', b'{"kind": "%b"}' % (b"x" * 280), b"x" * 1_500, b"x" * 3_000),
        *(b'{"kind": "a\\u0000"}', b'{"kind": "\\udc80"}', b'{"_v', b"\xff", b" ", b"", b"null"),
        *(b'{"_v": 2, "_t": "Paid", "_e": {"kind": "k"}}', None),
    ],
    "tags": [
        *(("a",), ("b",), ("c",), ("dated",), ("state",), (), ("skipped",), ("broken",)),
        *(("a", "b"), ("a", "c"), ("dated", "a"), ("a", "state"), ("\udc80",), tuple("abcde")),
    ],
    "timestamp_ms": [_NOW_MS - 123, _NOW_MS - 10**9, _NOW_MS + 10**9, 0, -5, 2**60],
    "event_type": ["Paid", None, "", "é", "a\0", "\udc80"],
    "content_type": ["application/json", None, "text/plain", "a\0"],
    "metadata": [
        (("column:id", "7"), ("column:note", "n"), ("id", "e1"), ("type", "Paid")),
        (),
        (("column:note", "a\0"), ("id", ""), ("traceparent", "é" * 100)),
        (("ce_id", "1"), ("content-type", "text/x")),
        (("id", "\udc80"),),
        (("a\0", "b"),),
    ],
}


def _row(random, number, irregularity):
    fields = {
        name: random.choice(choices) if random.random() < irregularity else choices[0]
        for name, choices in _FIELDS.items()
    }
    if fields["persistence_id"] == "order-1":
        fields["persistence_id"] = f"order-{random.randrange(10**6)}"
    row = JournalRow(**fields, place=(number,))
    if random.random() < irregularity / 5:
        return UnreadableRow.of(row, "it is broken", tags_known=random.random() < 0.5)
    return row


def _formatter(name):
    if name in _SHAPES:
        return formatter_of(_config(_SHAPES[name]), "outbox", SOURCE)
    return Formatter(SOURCE, *_FORMATS[name]) if name in _FORMATS else None


def _outcome(name, seed):
    """Return each row's records or problem, and the bytes of the bulk publisher."""
    random = Random(seed)
    key_hash = random.choice(list(KEY_HASHES.values()))
    names = TopicNames(
        app="shop",
        journal="orders",
        template="{tag}",
        exclude=("skipped",),
        compacted=("state",) if random.random() < 0.7 else (),
        key_hash=key_hash,
    )
    encoder = RowEncoder(
        names,
        SOURCE,
        late=random.random() < 0.5,
        limits=EventLimits(payload_bytes=2_000, tags=4),
        event_times=random.choice([True, False, "auto"]),
        formatter=_formatter(name),
        block_rows=random.choice([1, 4, 250]),
        needs_topic=random.random() < 0.5,
    )
    irregularity = random.choice([0, 0.02, 0.1, 0.4])
    rows = [_row(random, number, irregularity) for number in range(random.randint(1, 20))]
    page = encoder.encode_page(rows, _TOPICS, _NOW_MS)
    pending = PendingRecords()
    pending.add(TransactionRecords(page, ("bridge_transaction", "1.1"), set()))
    described = [
        (row.place, row.records, row.partitions, _reason(row.problem), row.problem_code)
        for row in single_rows(page)
    ]
    return described, sorted(pending.by_partition.items())


def _reason(problem):
    """Leave out an estimated size, and what Python words in its own way."""
    return problem and re.sub(r" \(.*?\)", "", problem)


def _digest(name, seeds):
    return sha256(ascii([_outcome(name, seed) for seed in range(seeds)]).encode()).hexdigest()


@pytest.mark.parametrize("name", _NAMES)
def test_the_records_are_the_recorded_ones(name):
    assert _digest(name, _SEEDS) == json.loads(_GOLDEN.read_text())[name]


if __name__ == "__main__":
    seeds = int(sys.argv[1]) if sys.argv[1:] else _SEEDS
    print(json.dumps({name: _digest(name, seeds) for name in _NAMES}, indent=2))
