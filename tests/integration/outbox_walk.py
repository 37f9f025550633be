"""A seeded sequence of an application's and an operator's steps on an outbox table.

The oracle is the writers' own ledger. Each committed event is published once and in its entity's
order, or it is parked, or its row is gone and a later command has reported a loss.
"""

import json
import random
import re
import shlex
from contextlib import closing
from dataclasses import dataclass

from sqlalchemy import text

from tests.hostile.relays import Relay, draw_kill_point
from tests.integration.poller import PolledOutbox

_KEYS = ("a", "b", "c")
_NO_TOPIC = "no topic"
_MAX_HINTS = 8
_REPORTS_LOSS = re.compile(
    r"backfill_rows_missing|deleted meanwhile are lost|journal orders: dropped|to be dropped"
    r"|part of the log (that )?cannot be read|were deleted or changed after `bridge init`"
)
_COMMAND = re.compile(r"`bridge ((?:init|uninstall|cursors (?:reanchor|accept-routing))[^`]*)`")


@dataclass
class _Event:
    key: str
    is_deleted: bool = False
    may_be_lost: bool = False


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
        self.trace: list[str] = []

    def run(self, steps: int) -> None:
        weights = {
            self._write: 6,
            self._write_and_delete: 4,
            self._write_without_topic: 0.5,
            self._roll_back: 1,
            self._update: 1,
            self._delete: 2,
            self._restart_ids: 0 if self._log else 1,
            self._add_or_drop_column: 1,
            self._rename_payload: 1,
            self._write_elsewhere: 1,
            self._kill: 1,
            self._lose_log: 1.5,
            self._change_batch: 0.5,
            self._reinstall: 1,
            self._catch_up: 2,
        }
        self._outbox.sql("CREATE TABLE elsewhere (n int)")
        self._configure()
        self._write()
        self._obey("init")
        for step in self._rng.choices(list(weights), list(weights.values()), k=steps):
            self.trace.append(step.__name__)
            step()
        self._catch_up()
        self._write()
        self._catch_up()
        self._judge()

    # The application.

    def _write(self, *, delete=False, has_topic=True, commits=True) -> None:
        keys = self._rng.choices(_KEYS, k=self._rng.randint(1, 4)) if has_topic else [_NO_TOPIC]
        insert = f"INSERT INTO outbox (topic, message_key, {self._payload}) VALUES (:t, :k, :b)"
        topic = self._outbox.topic if has_topic else None
        with closing(self._outbox.engine.connect()) as connection:
            for number, key in enumerate(keys, len(self._events)):
                body = json.dumps({"n": number if commits else -1})
                connection.execute(text(insert), {"t": topic, "k": key, "b": body})
                if delete:
                    remove = f"DELETE FROM outbox WHERE {self._payload} = :b"
                    connection.execute(text(remove), {"b": body})
            if commits:
                connection.commit()
                self.trace.append(f"  events from {len(self._events)}: {keys}")
                self._events += [_Event(key, delete) for key in keys]

    def _write_and_delete(self) -> None:
        self._write(delete=True)

    def _write_without_topic(self) -> None:
        self._write(has_topic=False)

    def _roll_back(self) -> None:
        self._write(commits=False)

    def _update(self) -> None:
        self._outbox.sql("UPDATE outbox SET sent_at = CURRENT_TIMESTAMP(3) WHERE MOD(id, 2) = 0")

    def _delete(self) -> None:
        self._outbox.sql("DELETE FROM outbox")
        for event in self._events:
            event.is_deleted = True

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
        assert '"keys_repeated"' in outbox.bridge.end_of_run("relay", "--until-caught-up").err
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
            columns={"payload": self._payload, "sent": None},
            topics={"name": "{app}.{tag}", "map": {self._outbox.topic: self._outbox.topic}},
            more={"relay": {"batch_max_records": self._batch}},
        )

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
        elif outbox.is_postgres:
            outbox.sql(
                "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots "
                "WHERE database = current_database() AND NOT temporary"
            )
        else:
            outbox.sql("RESET MASTER")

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
        for event in self._events:
            event.may_be_lost |= event.key == _NO_TOPIC and "rows_without_topic" in said
        if found := _REPORTS_LOSS.search(said):
            self.trace.append(f"    reports a loss: {found[0]}")
            for event in self._events:
                event.may_be_lost |= event.is_deleted

    # The oracle.

    def _judge(self) -> None:
        published, last, ids = [], dict.fromkeys(_KEYS, -1), set()
        highest = dict.fromkeys(_KEYS, 0)
        for record in self._outbox.records():
            number, key = json.loads(record.value)["n"], record.key.decode()
            assert number >= 0, "an event was rolled back"
            assert self._events[number].key == key
            assert number not in published, f"event {number} is published twice"
            headers = dict(record.headers)
            assert headers["ce_id"] not in ids, f"event {number} has another event's ce_id"
            ids.add(headers["ce_id"])
            is_late, sequence_nr = "bridge_late" in headers, int(headers["ce_sequence"])
            assert sequence_nr > highest[key] or is_late, f"event {number} has a lower number"
            highest[key] = max(sequence_nr, highest[key])
            assert number > last[key] or is_late, f"event {number} is out of order"
            published.append(number)
            last[key] = max(number, last[key])
        listed = self._outbox.bridge.call("dlq", "list")
        unreported = [
            number
            for number, event in enumerate(self._events)
            if number not in published and not event.may_be_lost and not _is_parked(event, listed)
        ]
        assert not unreported, f"the events {unreported} are lost without a report"


def _is_parked(event: _Event, listed: str) -> bool:
    return re.search(rf"(?m)^\W*{event.key}\b", listed) is not None


def _error_of(printed: str) -> tuple[str, str]:
    """Return the message and the hint of a command's last error, from text or from a log line."""
    for line in reversed(printed.splitlines()):
        if line.startswith("{") and (fields := json.loads(line)).get("level") == "error":
            return fields.get("error", ""), fields.get("hint") or ""
    what, _, hint = " ".join(printed[printed.rfind("bridge: ") :].split()).partition("→")
    return what, hint
