"""A home-made outbox: its table, its writers, its poller, and the consumer of its topic."""

import json
import threading
import uuid
from collections import defaultdict
from contextlib import closing, contextmanager

import pytest
from confluent_kafka import Producer
from sqlalchemy import text

from tests.hostile.consumer import TopicReader
from tests.integration.outbox_stage import OutboxStage
from tests.services.mysql import READABLE_LOG

_TABLE = (
    "CREATE TABLE outbox (id {serial} PRIMARY KEY, topic varchar(200), message_key varchar(100), "
    "body text NOT NULL, created_at {time} NOT NULL DEFAULT CURRENT_TIMESTAMP(3), sent_at {time})"
)
_INSERT = text("INSERT INTO outbox (topic, message_key, body) VALUES (:topic, :key, :body)")
COLUMNS = {
    "id": "id",
    "persistence_id": "message_key",
    "tags_column": "topic",
    "payload": "body",
    "timestamp": "created_at",
    "sent": "sent_at",
}

DATABASES = [
    "postgresql",
    "mariadb",
    pytest.param("mysql", marks=[pytest.mark.stores, pytest.mark.slow]),
]


def url_of(request, product):
    """Return an empty database whose log can be read."""
    if product == "postgresql":
        return request.getfixturevalue("database_url")
    return request.getfixturevalue("mysql_database")(product, **READABLE_LOG)


class PolledOutbox(OutboxStage):
    """Remembers in `written` each key's values, in the order of their commits."""

    def __init__(self, folder, url, servers, app):
        super().__init__(folder, url, servers, app)
        self.topic = f"orders-{uuid.uuid4().hex[:12]}"
        self.reader = TopicReader(servers, self.topic)
        self.written = defaultdict(list)
        kinds = ("bigserial", "timestamptz") if self.is_postgres else ("SERIAL", "datetime(3)")
        self.sql(_TABLE.format(serial=kinds[0], time=kinds[1]))

    def configure_for(self, *, log, columns=None, topics=None, more=None, **journal):
        self.configure(
            more,
            partitions=4,
            layout="custom",
            table="outbox",
            ordering=self.log_ordering if log else "auto",
            columns={k: v for k, v in (COLUMNS | (columns or {})).items() if v is not None},
            topics={"name": "{tag}", **(topics or {})},
            **journal,
        )

    def add(self, *keys, topic=None, connection=None):
        """Commit the next event of each key."""
        numbers = {key: len(self.written[key]) for key in keys}
        rows = [
            {"topic": topic or self.topic, "key": key, "body": json.dumps({"n": number})}
            for key, number in numbers.items()
        ]
        if connection is None:
            with closing(self.engine.connect()) as own, own.begin():
                own.execute(_INSERT, rows)
        else:
            connection.execute(_INSERT, rows)
            connection.commit()
        for key, number in numbers.items():
            self.written[key].append(number)

    def poll(self, producer):
        """Send the unsent rows, and mark them once the brokers have them."""
        unsent = "SELECT id, topic, message_key, body FROM outbox WHERE sent_at IS NULL ORDER BY id"
        if rows := self.sql(unsent):
            for _, topic, key, body in rows:
                producer.produce(topic, body, key)
            assert producer.flush(30) == 0
            ids = ", ".join(str(row[0]) for row in rows)
            self.sql(f"UPDATE outbox SET sent_at = CURRENT_TIMESTAMP(3) WHERE id IN ({ids})")

    def producer(self, **properties):
        return Producer(
            {"bootstrap.servers": self.servers, "enable.idempotence": True, **properties}
        )

    def writing(self):
        def write(stop):
            with closing(self.engine.connect()) as connection:
                while not stop.wait(0.02):
                    self.add(*(f"k{n}" for n in range(8)), connection=connection)

        return _running(write)

    def polling(self):
        def poll(stop):
            producer = self.producer()
            while not stop.wait(0.05):
                self.poll(producer)

        return _running(poll)

    def consumed(self):
        """Return each key's values in order; assert that a key has only one partition."""
        found, partitions = defaultdict(list), {}
        for record in self.records():
            assert partitions.setdefault(record.key, record.partition) == record.partition
            found[record.key.decode()].append(json.loads(record.value)["n"])
        return found

    def keys_in_table(self):
        return sorted(key for (key,) in self.sql("SELECT message_key FROM outbox"))


@contextmanager
def _running(work):
    stop, errors = threading.Event(), []

    def run():
        try:
            work(stop)
        except Exception as e:  # noqa: BLE001 - asserted below
            errors.append(e)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert errors == []
