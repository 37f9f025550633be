"""The application's steps: its writers, and its migrations of the table."""

import json
import random
import uuid
from contextlib import closing
from datetime import UTC, datetime, timedelta

from sqlalchemy import Connection, text

from tests.integration.outbox_walk.commands import Commands
from tests.integration.outbox_walk.ledger import MARKED, ROLLED_BACK, Event, Ledger, Stream
from tests.integration.outbox_walk.table import KEYS, Ids, Times, WalkedOutbox

_NO_TOPIC = "no topic"
_PAUSES_S = (0.002, 0.002, 0.3, 2, 8)
"""Between transactions. Only the longest is enough for bridge to trust the order of two times."""


class Clock:
    """The writers' time, which the seed decides, so that ties and pauses cost no waiting.

    It stays in the past, where the clean-up may delete a row, and within the compaction lag.
    """

    def __init__(self) -> None:
        self._now = datetime.now(UTC).replace(microsecond=0) - timedelta(minutes=30)

    def advance(self, seconds: float) -> datetime:
        self._now += timedelta(seconds=seconds)
        return self._now


class Application:
    """Its writers lock an entity before they insert its event."""

    def __init__(
        self, outbox: WalkedOutbox, ledger: Ledger, commands: Commands, rng: random.Random
    ) -> None:
        self._outbox = outbox
        self._variant = outbox.variant
        self._ledger = ledger
        self._commands = commands
        self._rng = rng
        self._clock = Clock()
        self._last_id = 0

    # Writers.

    def write(self, *, keys=None, topic=None, deletes=False) -> None:
        """Commit events of one topic in one transaction."""
        keys = keys or self._rng.choices(KEYS, k=self._rng.randint(1, 4))
        topic = topic or self._draw_topic()
        self._commit([Stream(topic, key) for key in keys], deletes=deletes)

    def write_and_delete(self) -> None:
        self.write(deletes=True)

    def write_without_topic(self) -> None:
        self._commit([Stream(None, _NO_TOPIC)])

    def write_overlapping(self) -> None:
        """For some keys, the transaction that began first gets the lock last, and commits last."""
        topic = self._draw_topic()
        for key in self._rng.sample(KEYS, k=self._rng.randint(1, len(KEYS))):
            stream = Stream(topic, key)
            with closing(self._outbox.engine.connect()) as slow:
                began = self._begin()
                slow.execute(text("INSERT INTO elsewhere VALUES (0)"))  # takes a transaction id
                self._commit([stream], pause_s=self._rng.choice([0.002, 1.5]))
                self._write_event(slow, stream, began)
                slow.commit()

    def roll_back(self) -> None:
        topic = self._draw_topic()
        with closing(self._outbox.engine.connect()) as connection:
            began = self._begin()
            for key in self._rng.choices(KEYS, k=self._rng.randint(1, 4)):
                row = self._new_row(ROLLED_BACK, Stream(topic, key), began)
                self._insert(connection, row)

    def write_marked_row(self) -> None:
        """Leave a row that a former poller has sent."""
        began = self._begin()
        row = self._new_row(MARKED, Stream(self._outbox.topics[0], KEYS[0]), began)
        with closing(self._outbox.engine.connect()) as connection, connection.begin():
            self._insert(connection, row | {"sent_at": began})

    def write_elsewhere(self) -> None:
        as_statement = [] if self._outbox.is_postgres else ["SET binlog_format = 'STATEMENT'"]
        self._outbox.sql(*as_statement, "INSERT INTO elsewhere VALUES (1)")

    # Changes to stored rows.

    def update(self) -> None:
        self._outbox.sql("UPDATE outbox SET tries = 1 WHERE MOD(n, 2) = 0")

    def delete(self) -> None:
        self._outbox.sql("DELETE FROM outbox")
        for event in self._ledger.events:
            event.is_deleted = not event.is_cleaned

    def rewrite_payloads(self) -> None:
        """Change the text of all payloads but not their meaning, as from `json` to `jsonb`."""
        self._change_payloads(KEYS, "': '", "':  '")

    def redact_payloads(self) -> None:
        self._change_payloads([self._rng.choice(KEYS)], "'Ada'", "'erased'")

    def restart_ids(self) -> None:
        """Empty the table, and write new events from id 1."""
        if not self._variant.reads_log or self._rng.random() < 0.5:
            self._commands.catch_up()
        self.delete()
        self._truncate()
        self.write()
        if not self._variant.reads_log:
            self._repeat_rows()

    def expect_reused_ids(self) -> None:
        """Let time pass: within the time column's resolution, a reused id is the same event."""
        self._last_id = 0
        self._clock.advance(2)

    # Migrations.

    def add_or_drop_column(self) -> None:
        outbox = self._outbox
        change = "DROP COLUMN extra" if outbox.has_extra_column else "ADD COLUMN extra int"
        outbox.sql(f"ALTER TABLE outbox {change}")
        outbox.has_extra_column = not outbox.has_extra_column

    def rename_payload(self) -> None:
        outbox = self._outbox
        old = outbox.payload_column
        outbox.payload_column = "content" if old == "body" else "body"
        outbox.sql(f"ALTER TABLE outbox RENAME COLUMN {old} TO {outbox.payload_column}")
        outbox.reconfigure()
        self._commands.obey("init")

    def _change_payloads(self, keys, old: str, new: str) -> None:
        """The manual allows changes to unpublished rows, unless they wait for the backfill."""
        if self._commands.may_have_backfill or self._rng.random() < 0.5:
            self._commands.catch_up()
        column = self._outbox.payload_column
        change = f"UPDATE outbox SET {column} = REPLACE({column}, {old}, {new})"
        for key in keys:
            self._outbox.sql(f"{change} WHERE message_key = :key", key=key)
        for event in self._ledger.events:
            event.is_changed |= event.stream.key in keys and event.has_row

    def _truncate(self) -> None:
        restart = " RESTART IDENTITY" if self._outbox.is_postgres else ""
        self._outbox.sql(f"TRUNCATE outbox{restart}")
        self.expect_reused_ids()

    def _repeat_rows(self) -> None:
        """Write the same rows under the same ids again; the trigger drops them with a report."""
        outbox = self._outbox
        rows = outbox.sql("SELECT * FROM outbox ORDER BY n")
        self._truncate()
        with closing(outbox.engine.connect()) as connection, connection.begin():
            for row in rows:
                values = row._asdict()
                if self._variant.ids is Ids.RISING:
                    del values["id"]
                if self._variant.times is not Times.NONE:
                    values["created_at"] = self._time_of_insert(self._begin())
                self._insert(connection, values)
        said = self._commands.run("relay", "--until-caught-up").err
        assert '"keys_repeated"' in said, "the repeated rows are not reported"
        self.delete()  # to a new trigger they would be further events

    def _draw_topic(self) -> str:
        """Prefer the compacted topic, if there is one."""
        return self._rng.choice([*self._outbox.topics, *self._outbox.compacted])

    def _begin(self, pause_s: float | None = None) -> datetime:
        return self._clock.advance(pause_s or self._rng.choice(_PAUSES_S))

    def _commit(self, streams, *, deletes=False, pause_s=None) -> None:
        began = self._begin(pause_s)
        with closing(self._outbox.engine.connect()) as connection, connection.begin():
            for stream in streams:
                self._write_event(connection, stream, began, deletes=deletes)

    def _write_event(
        self, connection: Connection, stream: Stream, began: datetime, *, deletes=False
    ) -> None:
        number = len(self._ledger.events)
        lock = text("UPDATE entities SET version = version + 1 WHERE name = :key")
        connection.execute(lock, {"key": stream.key})
        row = self._new_row(number, stream, began)
        is_tombstone = self._rng.random() < 0.25 and self._may_write_tombstone(stream)
        if is_tombstone:
            row[self._outbox.payload_column] = None
        row_id = self._insert(connection, row)
        if deletes:
            connection.execute(text("DELETE FROM outbox WHERE n = :n"), {"n": number})
        time = row.get("created_at")
        self._ledger.events.append(Event(number, stream, row_id, time, is_tombstone, deletes))
        kind = "tombstone" if is_tombstone else "event"
        at = f" at {time:%M:%S.%f}" if time else ""
        self._ledger.note(f"{kind} {number}: {stream.key} to {stream.topic}, id {row_id}{at}")

    def _may_write_tombstone(self, stream: Stream) -> bool:
        """Avoid a documented limit: a row with an earlier event's id, key and payload repeats it.

        Only a time column tells the two apart, and the trigger does not look at it.
        """
        if stream.topic not in self._outbox.compacted:
            return False
        compares_times = self._variant.reads_log and self._variant.times is not Times.NONE
        if self._variant.ids is Ids.RANDOM or compares_times:
            return True
        earlier = self._ledger.of_stream(stream)
        return all(event.id <= self._last_id for event in earlier if event.is_tombstone)

    def _new_row(self, number: int, stream: Stream, began: datetime) -> dict:
        row = {
            "n": number,
            "topic": stream.topic,
            "message_key": stream.key,
            self._outbox.payload_column: json.dumps({"n": number, "name": "Ada"}),
        }
        if self._variant.ids is Ids.RANDOM:
            row["id"] = uuid.UUID(int=self._rng.getrandbits(128), version=4)
        if self._variant.times is not Times.NONE:
            row["created_at"] = self._time_of_insert(began)
        return row

    def _time_of_insert(self, began: datetime) -> datetime:
        now = self._clock.advance(0.002)
        if self._variant.times is Times.TRANSACTION_START:
            return began
        if self._variant.times is Times.TIED:
            return now.replace(microsecond=0)
        return now

    def _insert(self, connection: Connection, row: dict) -> int | str:
        """Insert a row, and return its id."""
        names = ", ".join(row)
        values = ", ".join(f":{name}" for name in row)
        insert = text(f"INSERT INTO outbox ({names}) VALUES ({values}) RETURNING id")
        row_id = connection.execute(insert, row).scalar_one()
        if self._variant.ids is Ids.RANDOM:
            return str(row_id)
        self._last_id = row_id
        return row_id
