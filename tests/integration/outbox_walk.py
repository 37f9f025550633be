"""A seeded sequence of an application's and an operator's steps on an outbox table.

The oracle is the writers' own ledger. Each committed event is published once and in its entity's
order, or it is parked, or its row is gone and a later command has reported a loss.

The journal has two shards and a clean-up. Each row that the clean-up deletes is in a topic at that
moment, or the poller had marked it as sent.
"""

import json
import random
import re
import shlex
from collections import defaultdict
from contextlib import closing
from dataclasses import dataclass

from sqlalchemy import text

from tests.hostile.relays import Relay, draw_kill_point
from tests.integration import backups
from tests.integration.administration import Administrator
from tests.integration.cleaning import cleaner_of, release_read_log, table_of
from tests.integration.poller import PolledOutbox

_KEYS = ("a", "b", "d")  # of both shards
_NO_TOPIC = "no topic"
_MARKED = -2
_MAX_HINTS = 8
_REPORTS_LOSS = re.compile(
    r"backfill_rows_missing|deleted meanwhile are lost|journal orders: dropped|to be dropped"
    r"|part of the log (that )?cannot be read|were deleted or changed after `bridge init`"
)
_COMMAND = re.compile(r"`bridge ((?:init|uninstall|cursors (?:reanchor|accept-routing))[^`]*)`")


@dataclass
class _Event:
    """`is_deleted`: by the application. `may_be_late`: a filter may have left it out at first."""

    key: str
    topic: str | None
    is_deleted: bool = False
    is_cleaned: bool = False
    may_be_lost: bool = False
    may_be_late: bool = False
    has_lost_its_topic: bool = False


class Walk:
    """Draws the steps, runs them, and judges the result. `trace` has what happened."""

    def __init__(self, outbox: PolledOutbox, seed: int, *, log: bool) -> None:
        self._outbox = outbox
        self._rng = random.Random(seed)
        self._log = log
        self._events: list[_Event] = []
        self._payload = "body"
        self._batch = 100
        self._has_extra = False
        self._topics = [outbox.topic, f"{outbox.topic}.billing"]
        self._included = self._topics
        self._had_poller = self._rng.random() < 0.5
        self._backup = None
        self._was_restored = False
        self.trace: list[str] = []

    def run(self, steps: int) -> None:
        self._outbox.sql("CREATE TABLE elsewhere (n int)", "ALTER TABLE outbox ADD tries int")
        self._configure()
        if self._had_poller:
            self._outbox.sql(
                "INSERT INTO outbox (topic, message_key, body, sent_at) "
                "VALUES (:topic, 'a', :body, CURRENT_TIMESTAMP)",
                topic=self._topics[0],
                body=json.dumps({"n": _MARKED}),
            )
        self._write()
        self._obey("init")
        self._back_up()
        for _ in range(steps):
            self._take_step(self._steps() | {self._clean_up: 6})
        self._included = self._topics
        self._configure()
        self._catch_up()
        self._clean_up(is_last=True)
        if any(event.may_be_late for event in self._events):
            self._obey("cursors", "reanchor", "--yes")
        self._judge()

    def _steps(self):
        return {
            self._write: 6,
            self._write_and_delete: 4,
            self._write_without_topic: 0.5,
            self._roll_back: 1,
            self._update: 1,
            self._delete: 1,
            self._restart_ids: 0 if self._log else 1,
            self._add_or_drop_column: 1,
            self._rename_payload: 1,
            self._write_elsewhere: 1,
            self._kill: 1,
            self._lose_log: 1.5,
            self._change_batch: 0.5,
            self._reinstall: 1,
            self._catch_up: 2,
            self._change_filter: 4,
            self._delete_topic: 2.5,
            self._back_up: 1,
            self._restore: 1.5,
            self._write_receipts: 1,
        }

    def _take_step(self, weights) -> None:
        [step] = self._rng.choices(list(weights), list(weights.values()))
        self.trace.append(step.__name__)
        step()

    # The application.

    def _write(self, *, delete=False, has_topic=True, commits=True, keys=None) -> None:
        drawn = self._rng.choices(_KEYS, k=self._rng.randint(1, 4)) if has_topic else [_NO_TOPIC]
        keys = keys or drawn
        insert = f"INSERT INTO outbox (topic, message_key, {self._payload}) VALUES (:t, :k, :b)"
        topic = self._rng.choice(self._topics) if has_topic else None
        with closing(self._outbox.engine.connect()) as connection:
            for number, key in enumerate(keys, len(self._events)):
                body = json.dumps({"n": number if commits else -1})
                connection.execute(text(insert), {"t": topic, "k": key, "b": body})
                if delete:
                    remove = f"DELETE FROM outbox WHERE {self._payload} = :b"
                    connection.execute(text(remove), {"b": body})
            if commits:
                connection.commit()
                self.trace.append(f"  events from {len(self._events)}: {keys} to {topic}")
                self._events += [_Event(key, topic, delete) for key in keys]

    def _write_and_delete(self) -> None:
        self._write(delete=True)

    def _write_without_topic(self) -> None:
        self._write(has_topic=False)

    def _roll_back(self) -> None:
        self._write(commits=False)

    def _update(self) -> None:
        self._outbox.sql("UPDATE outbox SET tries = 1 WHERE MOD(id, 2) = 0")

    def _delete(self) -> None:
        self._outbox.sql("DELETE FROM outbox")
        for event in self._events:
            event.is_deleted = not event.is_cleaned

    def _restart_ids(self) -> None:
        """Write the same rows twice from id 1; the trigger drops the second ones with a report."""
        outbox, names = self._outbox, f"topic, message_key, {self._payload}"
        truncate = f"TRUNCATE outbox{' RESTART IDENTITY' if outbox.is_postgres else ''}"
        self._catch_up()
        self._delete()
        outbox.sql(truncate)
        self._write()
        rows = outbox.sql(f"SELECT {names} FROM outbox ORDER BY id")
        outbox.sql(truncate)
        for topic, key, body in rows:
            outbox.sql(f"INSERT INTO outbox ({names}) VALUES (:t, :k, :b)", t=topic, k=key, b=body)
        said = outbox.bridge.end_of_run("relay", "--until-caught-up").err
        assert '"keys_repeated"' in said
        self._note(said)
        self._delete()  # to a new trigger they would be further events

    def _add_or_drop_column(self) -> None:
        change = "DROP COLUMN extra" if self._has_extra else "ADD COLUMN extra int"
        self._outbox.sql(f"ALTER TABLE outbox {change}")
        self._has_extra = not self._has_extra

    def _rename_payload(self) -> None:
        old, self._payload = self._payload, "content" if self._payload == "body" else "body"
        self._outbox.sql(f"ALTER TABLE outbox RENAME COLUMN {old} TO {self._payload}")
        self._configure()
        self._obey("init")

    def _write_elsewhere(self) -> None:
        as_statement = [] if self._outbox.is_postgres else ["SET binlog_format = 'STATEMENT'"]
        self._outbox.sql(*as_statement, "INSERT INTO elsewhere VALUES (1)")

    # The operator.

    def _configure(self) -> None:
        self._outbox.configure_for(
            log=self._log,
            columns={"payload": self._payload, "sent": "sent_at" if self._had_poller else None},
            topics={
                "name": "{app}.{tag}",
                "map": {topic: topic for topic in self._topics},
                "exclude": [topic for topic in self._topics if topic not in self._included],
            },
            more={"relay": {"batch_max_records": self._batch, "shards": 2}},
            delete_after_ms=0,
        )

    def _change_filter(self) -> None:
        self._included = self._rng.choice([self._topics, self._topics[:1], self._topics[1:]])
        self.trace.append(f"  to {self._included}")
        self._configure()

    def _delete_topic(self) -> None:
        """Events whose rows are gone go with it. Sometimes the server has dropped their log."""
        outbox = self._outbox
        if not (topics := sorted({record.topic for record in outbox.records()})):
            return
        if self._log and self._rng.random() < 0.5:
            self._move_cursors()
            release_read_log(outbox, self._move_cursors)
        topic = self._rng.choice(topics)
        self.trace.append(f"  {topic}")
        Administrator(outbox.servers).delete_topic(topic)
        for event in self._events:
            event.has_lost_its_topic |= event.topic == topic
            event.may_be_lost |= event.topic == topic and event.is_cleaned

    def _back_up(self) -> None:
        self._backup = backups.dump(self._outbox), self._payload, self._has_extra

    def _restore(self) -> None:
        """Rows that the backup lacks are gone, and an operator knows that."""
        dumped, self._payload, self._has_extra = self._backup
        backups.restore(self._outbox, dumped)
        self._was_restored = True
        self._configure()
        restored = self._in_table()
        for number, event in enumerate(self._events):
            event.is_deleted, event.is_cleaned = number not in restored, False
            event.may_be_lost |= event.is_deleted
        self._obey("init")

    def _write_receipts(self) -> None:
        ended = self._outbox.bridge.end_of_call("verify", "--write-receipts")
        self.trace.append(f"  verify --write-receipts: {ended.code}")
        assert ended.code != 70, ended.err

    def _clean_up(self, *, is_last=False) -> None:
        """Run a round, with another step between its listing and its deleting."""
        with table_of(self._outbox) as table:
            cleaner = cleaner_of(self._outbox, table)
            cleaner.step()
            table.close()  # its session would keep a restore from dropping the database
            if not is_last:
                self._take_step(self._steps())
            if is_last or self._rng.random() < 0.8:
                self._move_cursors()
            if not is_last and self._rng.random() < 0.2:
                self._take_step({self._delete_topic: 1})
            before = self._in_table()
            cleaner.step()
        deleted = before - self._in_table()
        self.trace.append(f"  the clean-up has deleted {sorted(deleted)}")
        published = {json.loads(record.value)["n"] for record in self._outbox.records()}
        assert deleted <= {*published, _MARKED}, "the clean-up has deleted unpublished rows"
        for number in deleted - {_MARKED}:
            self._events[number].is_cleaned = True

    def _in_table(self) -> set[int]:
        rows = self._outbox.sql(f"SELECT {self._payload} FROM outbox")
        return {json.loads(body)["n"] for (body,) in rows}

    def _change_batch(self) -> None:
        self._batch = self._rng.choice([1, 2, 100])
        self._configure()

    def _kill(self) -> None:
        outbox, point = self._outbox, draw_kill_point(self._rng)
        self._catch_up()  # a killed relay's session would delay every command
        self._write()
        outbox.bridge.log.write_text("")
        with Relay(outbox.bridge, "relay", "--until-caught-up") as relay:
            try:
                point.wait(relay, lambda: outbox.reader.log_length(outbox.topic, 4))
            except AssertionError:
                self.trace.append(f"  it has ended first, with {relay.exit_code}")
            relay.discard()
            self._note(relay.printed())

    def _lose_log(self) -> None:
        """With the trigger, its absence is what loses events."""
        outbox = self._outbox
        if not self._log:
            on = " ON outbox" if outbox.is_postgres else ""
            outbox.sql(f"DROP TRIGGER IF EXISTS bridge_outbox_copy{on}")
        else:
            backups.lose_log(outbox)

    def _reinstall(self) -> None:
        """Numbers that start again collide only after published rows have left a gap."""
        if self._rng.random() < 0.5:
            self._roll_back()
            self._write()
            self._catch_up()
        self._obey("uninstall")
        self._obey("init")

    def _catch_up(self) -> None:
        self._obey("relay", "--until-caught-up")

    def _move_cursors(self) -> None:
        """A relay that stops once it has caught up moves no cursor unless it finds rows."""
        self._write(keys=list(_KEYS))
        self._catch_up()

    def _obey(self, *command: str, depth: int = 0) -> None:
        """Run a command until it succeeds, following the hint of each refusal."""
        for _ in range(_MAX_HINTS):
            is_relay = command[0] == "relay"
            bridge = self._outbox.bridge
            ended = (bridge.end_of_run if is_relay else bridge.end_of_call)(*command)
            said = f"{ended.out}{ended.err}"
            self.trace.append(f"{'  ' * (depth + 1)}{shlex.join(command)}: {ended.code}")
            self._note(said)
            if ended.code == 0:
                return
            what, hint = _error_of(ended.err)
            self.trace.append(f"{'  ' * (depth + 2)}{what} -> {hint}")
            if "--drop-events" in hint and not is_relay and "--drop-events" not in command:
                command = (*command, "--drop-events")
                continue
            remedies = [tuple(shlex.split(one)) for one in _COMMAND.findall(hint)]
            remedies = [one for one in dict.fromkeys(remedies) if one[:2] != command[:2]]
            assert remedies, "the hint names no other command"
            assert depth < 3, "the hints lead in a circle"
            for remedy in remedies:
                self._obey(*remedy, *(["--yes"] if remedy[0] == "cursors" else []), depth=depth + 1)
        raise AssertionError("the hints do not help")

    def _note(self, said: str) -> None:
        """Note what a command has said, and what its filter may have left out."""
        for event in self._events:
            event.may_be_late |= event.topic not in (*self._included, None)
        if found := _REPORTS_LOSS.search(said):
            self.trace.append(f"    reports a loss: {found[0]}")
            for event in self._events:
                event.may_be_lost |= event.is_deleted

    # The oracle.

    def _judge(self) -> None:
        published, last, ids = [], defaultdict(lambda: -1), set()
        highest = defaultdict(int)
        for record in self._outbox.records():
            number, stream = json.loads(record.value)["n"], (record.topic, record.key.decode())
            assert number >= 0, "an event was rolled back, or the poller had sent it"
            event = self._events[number]
            assert (event.topic, event.key) == stream
            assert number not in published, f"event {number} is published twice"
            headers = dict(record.headers)
            is_late, sequence_nr = "bridge_late" in headers, int(headers["ce_sequence"])
            # A restored trigger gives out the numbers of lost events again.
            id_ = (record.topic if self._was_restored else None), headers["ce_id"]
            is_reused = self._was_restored and is_late
            assert id_ not in ids or is_reused, f"event {number} has another event's ce_id"
            ids.add(id_)
            assert sequence_nr > highest[stream] or is_late, f"event {number} has a lower number"
            highest[stream] = max(sequence_nr, highest[stream])
            is_excused = is_late or event.may_be_late
            assert number > last[stream] or is_excused, f"event {number} is out of order"
            published.append(number)
            last[stream] = max(number, last[stream])
        listed = self._outbox.bridge.call("dlq", "list")
        unreported = [
            number
            for number, event in enumerate(self._events)
            if number not in published and not _may_be_absent(event, listed)
        ]
        assert not unreported, f"the events {unreported} are lost without a report"


def _may_be_absent(event: _Event, listed: str) -> bool:
    """An operator who filters an event out, or deletes its topic, has only its row to rely on."""
    is_given_up = event.is_deleted and (event.may_be_late or event.has_lost_its_topic)
    return event.may_be_lost or is_given_up or _is_parked(event, listed)


def _is_parked(event: _Event, listed: str) -> bool:
    return re.search(rf"(?m)^\W*{event.key}\b", listed) is not None


def _error_of(printed: str) -> tuple[str, str]:
    """Return the message and the hint of a command's last error, from text or from a log line."""
    for line in reversed(printed.splitlines()):
        if line.startswith("{") and (fields := json.loads(line)).get("level") == "error":
            return fields.get("error", ""), fields.get("hint") or ""
    what, _, hint = " ".join(printed[printed.rfind("bridge: ") :].split()).partition("→")
    return what, hint
