"""An actor-ts journal in a SQLite file with a real broker, for tests that run many commands."""

import sqlite3
from contextlib import closing

from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge, write_config

__all__ = ["SqliteStage"]

_EVENTS = """CREATE TABLE events (persistence_id TEXT NOT NULL, sequence_nr INTEGER NOT NULL,
  payload TEXT, tags TEXT, timestamp INTEGER NOT NULL, PRIMARY KEY (persistence_id, sequence_nr))"""


class SqliteStage:
    """Runs its commands in this process, so that a test can patch the product."""

    def __init__(self, folder, servers, app):
        self.app, self.servers, self.file = app, servers, folder / "journal.db"
        self.journal = {"url": f"sqlite:///{self.file}", "layout": "actor-ts"}
        self.bridge = Bridge(folder / "bridge.yaml", folder / "relay.log")
        with closing(sqlite3.connect(self.file)) as db:
            db.execute("PRAGMA journal_mode = wal")
            db.execute(_EVENTS)
        self.configure()
        self.bridge.call("init")

    def configure(self, **sections):
        write_config(
            self.bridge.config,
            app=self.app,
            bootstrap_servers=self.servers,
            journal=self.journal,
            partitions=1,
            more=sections,
        )

    def add(self, entity, *numbers, payload="{}", tags="red", later_ms=0):
        """Rows that reuse a number need `later_ms`: with equal times they look rewritten."""
        with closing(sqlite3.connect(self.file)) as db, db:
            time_ms = 1700000000000 + later_ms
            rows = [(entity, number, payload, tags, time_ms) for number in numbers]
            db.executemany("INSERT INTO events VALUES (?, ?, ?, ?, ?)", rows)

    def execute(self, statement):
        with closing(sqlite3.connect(self.file)) as db, db:
            db.execute(statement)

    def drain(self):
        return self.bridge.end_of_call("relay", "--journal", "orders", "--until-caught-up")

    def records(self):
        return list(TopicReader(self.servers, f"{self.app}.").read())

    def published(self):
        """(topic without the app, ce_id) of all committed records."""
        return [
            (record.topic.removeprefix(f"{self.app}."), dict(record.headers)["ce_id"].decode())
            for record in self.records()
        ]
