"""Draw a poller and its rows; the printed file must give its records, also for later rows.

The poller here builds its records with plain Python, and shares no code with the relay.
"""

import json
import random
from dataclasses import replace
from datetime import datetime, timedelta, timezone

import pytest

from bridge.core.model.partitioners import KEY_HASHES
from tests.adopt.learning.fakes import BEGAN, PARTITIONS, Sent, discover, uid
from tests.adopt.test_guesses import table
from tests.tiers import slow

COLUMNS = (
    "id:serial event_id:uuid aggregate_type aggregate_id event_type payload:json tenant? "
    "attempt_count:integer amount:integer is_test:boolean created_at:time sent_at:time?"
)
TYPES = {"OrderPlaced": "order", "OrderPaid": "order", "StockTaken": "stock", "Ünï": "user"}
TEXTS = ("plain", 'a "quote" \\', "ünï ☃", "12", "true", "", "${HOME}", "line\nbreak", "{not json")
NAMES = ("a", "type", "X-Id", "data", "on", "1", "with space", "ü", "a.b", "@t", "k: v", "#", "$x")
SENT, WAITING, LATER = 40, 3, 20
TOKYO = timezone(timedelta(hours=9))


def draw_row(rng, number):
    event_type = list(TYPES)[number % len(TYPES)]
    payload = {
        "text": TEXTS[number % len(TEXTS)],
        "price": rng.randrange(10**6) / 100,
        "customer": {"ref": f"c-{rng.randrange(10**9)}", "big": 2**70 + number},
        "lines": [rng.randrange(9) for _ in range(number % 3)],
    }
    time = BEGAN + timedelta(seconds=number, microseconds=rng.choice((0, 120_000, 123_456)))
    return {
        "id": str(1_000 + number),
        "event_id": uid(rng.random()),
        "aggregate_type": TYPES[event_type],
        "aggregate_id": f"e-{number % 13}",
        "event_type": event_type,
        "payload": json.dumps(payload),
        "tenant": None if number % 5 == 0 else rng.choice(("north", "south", "007")),
        "attempt_count": "0",
        "amount": str(rng.randrange(-500, 500)),
        "is_test": rng.choice(("true", "false")),
        "created_at": f"{time:%Y-%m-%d %H:%M:%S.%f}+00",
        "sent_at": "2024-05-01 13:00:00+00" if number < SENT else None,
    }


def _time(row):
    return datetime.fromisoformat(row["created_at"])


def _payload(row):
    return json.loads(row["payload"])


def _shortest(row):
    return f"{_time(row):%Y-%m-%dT%H:%M:%S.%f}".rstrip("0").rstrip(".") + "Z"


STRINGS = [
    *(lambda row, name=name: row[name] for name in ("id", "event_id", "event_type", "tenant")),
    lambda row: _payload(row)["customer"]["ref"],
    lambda row: _time(row).isoformat(),
    lambda row: _time(row).isoformat(timespec="milliseconds").replace("+00:00", "Z"),
    lambda row: _time(row).astimezone(TOKYO).isoformat(timespec="seconds"),
    lambda row: f"{_time(row):%Y-%m-%d %H:%M:%S}",
    _shortest,
    *(lambda _, text=text: text for text in ("1.0", "shop", "no", "${HOME}", "a # b: c")),
]
OTHERS = [
    lambda row: int(row["amount"]),
    lambda row: row["is_test"] == "true",
    lambda row: _payload(row)["text"],
    lambda row: _payload(row)["price"],
    lambda row: _payload(row)["lines"],
    lambda row: int(_time(row).timestamp()),
    lambda row: (_time(row) - BEGAN) // timedelta(milliseconds=1) + 1_714_564_800_000,
    *(lambda _, value=value: value for value in (2, 1.5, True, [], {})),
]
TOPICS = [
    lambda _: "shop.events",
    lambda row: row["aggregate_type"],
    lambda row: f"prod.{row['aggregate_type']}-events",
    lambda row: {"order": "sales", "stock": "depot", "user": "sales"}[row["aggregate_type"]],
    lambda row: f"topic-{list(TYPES).index(row['event_type']) % 3}",
]
KEYS = [
    lambda _: None,
    lambda row: row["aggregate_id"],
    lambda row: row["event_id"],
    lambda row: _payload(row)["customer"]["ref"],
]


def draw_object(rng, depth, payload_form):
    """Return a function from a row to an object, which has the payload at this depth."""
    inner, *names = rng.sample(NAMES, rng.randint(2, 5))
    members = {name: rng.choice(STRINGS + OTHERS) for name in names}
    omits_null = rng.random() < 0.5
    if depth:
        members[inner] = draw_object(rng, depth - 1, payload_form)
    elif payload_form != "merged":
        members[inner] = _payload if payload_form == "json" else lambda row: row["payload"]

    def build(row):
        values = {name: member(row) for name, member in members.items()}
        values = {name: v for name, v in values.items() if v is not None or not omits_null}
        return values | (_payload(row) if payload_form == "merged" and not depth else {})

    return build


def draw_poller(rng):
    form = rng.choice(("bare", "json", "string", "merged"))
    value = _payload if form == "bare" else draw_object(rng, rng.randrange(3), form)
    names = rng.sample([*NAMES, "ce_type", "__TypeId__"], rng.randrange(4))
    headers = {name: rng.choice(STRINGS) for name in names}
    topic, key = rng.choice(TOPICS), rng.choice(KEYS)

    def send(row):
        texts = {name: text for name, header in headers.items() if (text := header(row))}
        return Sent(topic(row), key(row), value(row), texts)

    return send


@pytest.mark.parametrize("seed", [*range(40), *slow(*range(40, 500))])
def test_the_file_reproduces_the_records_of_a_drawn_poller(seed, monkeypatch, tmp_path):
    rng = random.Random(seed)
    rows = [draw_row(rng, number) for number in range(SENT + WAITING + LATER)]
    send, partitioner = draw_poller(rng), rng.choice(list(KEY_HASHES))
    facts = table("outbox", COLUMNS, unique=("id", "event_id"))
    facts = replace(facts, rows=tuple(rows[: SENT + WAITING]))

    found = discover(monkeypatch, tmp_path, facts, map(send, rows[:SENT]), partitioner)

    assert "difference" not in found.notes
    assert found.journal.columns.sent == "sent_at"
    for row, record in zip(rows, found.records(rows), strict=True):
        wanted, headers = send(row), dict(record.headers)
        assert (record.topic, json.loads(record.value)) == (wanted.topic, wanted.value), found.yaml
        assert {name: headers.get(name) for name in wanted.headers} == wanted.headers, found.yaml
        if wanted.key:
            partition = KEY_HASHES[partitioner](wanted.key.encode()) % PARTITIONS
            assert (record.key.decode(), record.partition) == (wanted.key, partition)
