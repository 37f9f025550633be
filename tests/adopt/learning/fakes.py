"""A table and a poller's topics in memory, and `bridge discover` on them."""

import json
import re
import uuid
from collections import Counter, defaultdict
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from bridge.adopt.discover import run
from bridge.adopt.discover.sample import encoded_rows
from bridge.adopt.discover.tables import TableFacts
from bridge.adopt.learning import take_over
from bridge.config import Config
from bridge.config.load import load_config
from bridge.core.model.partitioners import KEY_HASHES
from bridge.errors import SetupError
from bridge.kafka.consume.ranges import LogRecord

BROKERS = "127.0.0.1:9092"
"""Never contacted: `serve` replaces the client, and an event store needs none."""

PARTITIONS = 6
BEGAN = datetime(2024, 5, 1, 12, tzinfo=UTC)
SENT_AT = BEGAN + timedelta(hours=1)


class Sent(NamedTuple):
    """A poller's record. A value that is no string is sent as JSON."""

    topic: str
    key: str | None
    value: object
    headers: dict | None = None
    partition: int | None = None
    time: datetime = SENT_AT


def uid(*parts):
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, repr(parts)))


def log_records(sent, partitioner="murmur2"):
    offsets = Counter()
    for topic, key, value, headers, chosen, time in sent:
        data = (value if isinstance(value, str) else json.dumps(value)).encode()
        key_bytes = key.encode() if key else None
        hashed = KEY_HASHES[partitioner](key_bytes) if key else offsets.total()
        partition = hashed % PARTITIONS if chosen is None else chosen
        encoded = {name: text.encode() for name, text in (headers or {}).items()}
        time_ms = int(time.timestamp() * 1000)
        yield LogRecord(
            topic, partition, offsets[topic, partition], time_ms, key_bytes, data, encoded
        )
        offsets[topic, partition] += 1


class _Topics:
    def __init__(self, records):
        self._records = defaultdict(list)
        for record in records:
            self._records[record.topic].append(record)
        self.partitions = dict.fromkeys(sorted(self._records), PARTITIONS)
        self.unreadable = set()
        self.with_tombstones = set()

    def readable(self, names):
        return list(names)

    def last_records(self, names, _deadline, *, few=False):
        return {name: self._records[name][-6 if few else 0 :] for name in names}


class _Database:
    name = "shop"

    def __init__(self, table):
        self._table = table

    def tables(self):
        return [replace(self._table, rows=())]

    def sampled(self, facts):
        return replace(facts, rows=self._table.rows[::-1][:20])

    def newest_rows(self, _facts, _layout):
        return self._table.rows[::-1]

    def rows_of_other_kinds(self, _facts, _layout, _known):
        return ()

    def obstacles(self, _facts):
        return []


def serve(monkeypatch, records):
    """Let `discover` find these records in place of a cluster's."""
    topics = _Topics(records)
    monkeypatch.setattr(take_over, "TopicSurvey", lambda _settings: topics)


class Discovered(NamedTuple):
    """The printed file, as the relay would load it."""

    table: TableFacts
    yaml: str
    notes: str
    config: Config
    error: SetupError | None

    @property
    def journal(self):
        return self.config.journals["outbox"]

    @property
    def marks(self):
        """The keys that are marked as unsure, and the sentences under that word."""
        lines = self.notes.splitlines()
        marked = re.search(r"(?m)^Check .* UNSURE: (.*)", self.notes)
        keys = marked[1].split(", ") if marked else []
        assert len(keys) == self.yaml.count("# UNSURE")
        rest = lines[lines.index("UNSURE:") + 1 :] if "UNSURE:" in lines else []
        ends = (at for at, line in enumerate(rest) if not line.startswith(" "))
        return keys + [line.strip() for line in rest[: next(ends, len(rest))]]

    def records(self, rows):
        partitions = defaultdict(lambda: PARTITIONS)
        topics = {r.topic for row in self._encoded(rows, {}) for r in row.records}
        encoded = self._encoded(rows, {topic: partitions[topic] for topic in topics})
        assert [row.problem for row in encoded if row.problem] == []
        return [record for row in encoded for record in row.records]

    def problems(self, rows):
        """Return why rows would be parked."""
        return [
            str(row.problem).partition("cannot be sent: ")[2] for row in self._encoded(rows, {})
        ]

    def _encoded(self, rows, partitions):
        return encoded_rows(self.config, "outbox", self.table, rows, partitions)


def discover(monkeypatch, folder, table, sent, partitioner="murmur2", **options):
    """Run the command for a table whose rows are oldest first."""
    serve(monkeypatch, log_records(sent, partitioner))
    monkeypatch.setattr(run, "DatabaseSurvey", lambda _url: _Database(table))
    monkeypatch.setattr(run, "zone_problems", lambda *_: ())
    url = "postgresql://shop@127.0.0.1/shop"
    found = run.discover_config(
        url, BROKERS, app=None, table=None, helm=False, environ={}, **options
    )
    # A proof that fails is an error, and a risk is. Nothing else is.
    assert found.error is None or found.error.code == "risk-refused", found.error
    assert found.error or "first difference" not in "\n".join(found.notes)
    (folder / "bridge.yaml").write_text(found.yaml)
    config = load_config(folder / "bridge.yaml", {})
    return Discovered(table, found.yaml, "\n".join(found.notes), config, found.error)
