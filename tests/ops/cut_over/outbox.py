"""An application with Debezium's outbox table, and a consumer of its topics."""

import uuid
from collections import defaultdict
from contextlib import closing
from itertools import count
from typing import NamedTuple

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from sqlalchemy import create_engine, make_url, text
from sqlalchemy.pool import NullPool

from bridge.core.model.murmur2 import partition_of
from tests.hostile.relays import Bridge, write_config
from tests.integration.administration import Administrator
from tests.waiting import wait_until

__all__ = ["PARTITIONS", "Event", "Outbox", "delete_records"]

PARTITIONS = 2

_TABLE = """CREATE TABLE outbox (id {id} PRIMARY KEY, aggregatetype varchar(255) NOT NULL,
  aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload {payload},
  n bigint NOT NULL UNIQUE)"""
_INSERT = text(
    "INSERT INTO outbox (id, aggregatetype, aggregateid, type, payload, n) "
    "VALUES (:id, 'order', :aggregate, 'changed', :payload, :n)"
)
_DELETE = text("DELETE FROM outbox WHERE id = :id")


def delete_records(servers, topic, partition, below):
    """Move a partition's log start offset, as retention does."""
    admin = AdminClient({"bootstrap.servers": servers, "log_level": 0})
    for request in admin.delete_records([TopicPartition(topic, partition, below)]).values():
        request.result(30)


class Event(NamedTuple):
    id: str
    aggregate: str
    payload: str | None
    n: int

    @property
    def partition(self):
        return partition_of(self.aggregate.encode(), PARTITIONS)


class Outbox:
    """The table and the topic exist; `bridge init` has not run.

    Attributes:
        written: the committed events.
    """

    def __init__(self, folder, url, servers, app, *, keeps_rows):
        self.url, self.servers, self.app, self.keeps_rows = url, servers, app, keeps_rows
        self.topic = f"{app}.order"
        self.bridge = Bridge(folder / "bridge.yaml", folder / "relay.log")
        self.written = []
        self._numbers = count(1)
        self._consumed = {}
        on_postgres = url.startswith("postgres")
        driver = "postgresql+psycopg" if on_postgres else "mysql+pymysql"
        self.engine = create_engine(make_url(url).set(drivername=driver), poolclass=NullPool)
        types = ("uuid", "jsonb") if on_postgres else ("char(36)", "text")
        with self.engine.begin() as db:
            db.execute(text(_TABLE.format(id=types[0], payload=types[1])))
        Administrator(servers).create_topic(self.topic, {"retention.ms": "-1"}, PARTITIONS)
        self.configure()

    def configure(self, journal=None, **sections):
        own = {"url": self.url, "layout": "debezium-outbox", "columns": {"id": "n"}}
        write_config(
            self.bridge.config,
            app=self.app,
            bootstrap_servers=self.servers,
            journal=own | (journal or {}),
            partitions=PARTITIONS,
            more=sections,
        )

    def insert(self, db, aggregate, *, empty=False):
        """Write an event in an open transaction."""
        n = next(self._numbers)
        event = Event(str(uuid.uuid4()), aggregate, None if empty else f'{{"n": {n}}}', n)
        db.execute(_INSERT, event._asdict())
        if not self.keeps_rows:
            db.execute(_DELETE, {"id": event.id})
        return event

    def write(self, aggregates, *, empty=False):
        """Commit an event for each aggregate; the letters of a string are aggregates."""
        with self.engine.connect() as db:
            events = []
            for aggregate in aggregates:
                events.append(self.insert(db, aggregate, empty=empty))
                db.commit()
        self.written += events
        return events

    def connector_publishes(self, events, *, abort=False, key="{}", rewrite=None):
        """Write records as the outbox event router does.

        Args:
            rewrite: returns arguments of `Producer.produce` for an event.
        """
        settings = {"bootstrap.servers": self.servers, "partitioner": "murmur2", "log_level": 0}
        producer = Producer(settings | ({"transactional.id": self.app} if abort else {}))
        if abort:
            producer.init_transactions(30)
            producer.begin_transaction()
        for event in events:
            record = {"topic": self.topic, "value": event.payload, "headers": [("id", event.id)]}
            record["key"] = key.format(event.aggregate)
            producer.produce(**record | (rewrite(event) if rewrite else {}))
        wait_until(lambda: producer.flush(1) == 0, 60, "the records are delivered")
        if abort:
            producer.abort_transaction(30)

    def another_service_publishes(self, aggregates, *, with_id=True):
        """Write records whose events are not in this table."""
        events = [Event(str(uuid.uuid4()), name, '{"other": 1}', 0) for name in aggregates]
        self.connector_publishes(events, rewrite=lambda _: {} if with_id else {"headers": []})

    def expire(self, partition, below):
        """Delete records that the consumer has read."""
        self.consumed()
        delete_records(self.servers, self.topic, partition, below)

    def cut_over(self, *flags):
        return self.bridge.end_of_call("cut-over", "--yes", "--quiet-period", "0", *flags)

    def counts(self, *flags):
        """Cut over, and return the counts that are not 0."""
        ended = self.cut_over("--json", *flags)
        assert ended.code == 0, ended.err
        return {key: n for key, n in ended.json.items() if isinstance(n, int) and n}

    def refusal(self, *flags):
        ended = self.cut_over(*flags)
        assert ended.code == 6, ended
        return ended.err

    def drain(self):
        return self.bridge.end_of_call("relay", "--until-caught-up")

    def consumed(self):
        """Return all committed records that a consumer has got so far, by partition and offset."""
        settings = {
            "bootstrap.servers": self.servers,
            "group.id": self.app,
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 5,
            "log_level": 0,
        }
        with closing(Consumer(settings)) as consumer:
            unread = set(range(PARTITIONS))
            consumer.assign([TopicPartition(self.topic, p, -2) for p in unread])

            def read():
                for message in consumer.consume(5_000, 0.05):
                    if message.error():
                        unread.discard(message.partition())
                    else:
                        self._consumed[message.partition(), message.offset()] = message
                return not unread

            wait_until(read, 60, "the topic is read")
        return [self._consumed[at] for at in sorted(self._consumed)]

    def assert_delivered(self, events=None):
        """Assert that each aggregate's events have arrived in one partition, once and in order."""
        expected, found, places = defaultdict(list), defaultdict(list), set()
        aggregates = {event.id: event.aggregate for event in self.written}
        for event in self.written if events is None else events:
            expected[event.aggregate].append(event.id)
        for record in self.consumed():
            event_id = dict(record.headers())["id"].decode()
            found[aggregates[event_id]].append(event_id)
            places.add((aggregates[event_id], record.key(), record.partition()))
        assert found == expected
        assert len(places) == len(expected)
