"""A journal with its application, and an operator who knows nothing but a hint."""

import json
import re
import shlex
import time
import uuid
from collections import defaultdict
from contextlib import ExitStack
from functools import cached_property
from time import time_ns
from unittest.mock import patch

from pymongo import MongoClient

from bridge.writer import Event, append
from tests.hostile.relays import Relay
from tests.integration.administration import Administrator
from tests.integration.outbox_stage import OutboxStage
from tests.waiting import wait_until

_EVENTS = (
    "CREATE TABLE outbox (persistence_id varchar(255), sequence_nr bigint, payload text, "
    "tags text, timestamp bigint, PRIMARY KEY (persistence_id, sequence_nr))"
)
_APPEND = "INSERT INTO {} VALUES (:key, :n, :payload, 'order', 1800000000000)"
_DECISIONS = ("--drop-events", "--if-unknown publish", "start: beginning")
"""A command may ask for these, and gets them only if the relay's hint has named them."""


class Scene(OutboxStage):
    """The table `outbox`, with sequence numbers if its layout is actor-ts.

    Attributes:
        expected: the events of each key that must arrive.
        late: those that may arrive out of order, if they are marked.
        flags: of the relay that is to stop.
        relay: that relay, if the cause has started it.
        hint: the hint with which it has stopped.
        server: the database server, if the cause may disturb it.
    """

    def __init__(self, request, url, servers, journal):
        self.fixture = request.getfixturevalue
        super().__init__(self.fixture("tmp_path"), url, servers, self.fixture("app"))
        self.journal, self.more = dict(journal), {}
        self.is_event_store = journal.get("layout") == "actor-ts"
        self.expected, self.late, self._count = defaultdict(list), set(), defaultdict(int)
        self.flags, self.relay, self.stack = [], None, ExitStack()
        self.hint = self.server = None
        self.topic = f"{self.app}.order"
        self.set()
        if self.is_event_store:
            self.sql(_EVENTS)
        else:
            self.create_outbox()

    @cached_property
    def admin(self):
        return Administrator(self.servers)

    def set(self, section=None, **keys):
        """Change keys of the journal, or of another section of the configuration."""
        (self.more.setdefault(section, {}) if section else self.journal).update(keys)
        self.configure(self.more, partitions=2, **self.journal)

    def move_to(self, url):
        """Point the application and the configuration at another database."""
        super().__init__(self.bridge.config.parent, url, self.servers, self.app)
        self.set()

    def alter_system(self, name, value):
        with self.engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            connection.exec_driver_sql(f"ALTER SYSTEM SET {name} = {value}")
        self.sql("SELECT pg_reload_conf()")

    def add(self, key="a", *, delete=False, arrives=True, table="outbox"):
        """Commit a key's next event, and return its number."""
        n = self._count[key] = self._count[key] + 1
        if self.is_event_store:
            removal = f"DELETE FROM {table} WHERE persistence_id = :key AND sequence_nr = :n"
            statements = [_APPEND.format(table), *([removal] if delete else [])]
            self.sql(*statements, key=key, n=n, payload=json.dumps({"n": n}))
        elif self.journal.get("layout") == "bridge":
            event = Event(type="Changed", payload={"n": n}, tags=["order"])
            with self.engine.begin() as connection:
                append(connection, key, [event], expected_sequence_nr=n - 1)
        else:
            self.write(key, n, table=table, delete=delete)
        if arrives:
            self.expected[key].append(n)
        return n

    def new_id(self):
        """Without its log, MySQL keeps no other sign of the order of rows that have no time."""
        return super().new_id() if self.is_postgres else str(uuid.UUID(int=time_ns()))

    def begin(self, *flags):
        """Install, publish an event, and leave one waiting."""
        self.bridge.call("init", *flags)
        if self.journal.get("start") == "now":
            self.drain()
        self.add()
        self.drain()
        self.add()

    def start(self, *flags):
        self.bridge.log.unlink(missing_ok=True)
        return self.stack.enter_context(Relay(self.bridge, "relay", "--journal", "orders", *flags))

    def await_events(self, relay):
        """Wait until the topics have as many events as expected."""
        count = sum(map(len, self.expected.values()))
        wait_until(lambda: relay.check_alive() or len(self.records()) >= count, 60, "all arrive")

    def require_expected(self):
        """Require every event once, and in order unless it is marked as late."""
        found, in_order = defaultdict(list), defaultdict(list)
        for record in self.records():
            headers = dict(record.headers)
            key, n = record.key.decode(), int(re.search(rb'"n": ?(\d+)', record.value)[1])
            found[key].append(n)
            if "bridge_late" in headers:
                assert (key, n) in self.late
            else:
                in_order[key].append(n)
        assert {key: sorted(numbers) for key, numbers in found.items()} == self.expected
        assert all(numbers == sorted(numbers) for numbers in in_order.values()), in_order

    def stop(self):
        """Wait for the relay's exit, and return the code and the hint that it has printed."""
        relay = self.relay or self.start(*self.flags)
        try:
            assert relay.wait(90) != 0
        finally:
            print(relay.printed()[-2000:])
        found = re.search(r"→ (.*)\n  error code: (\S+)", relay.printed())
        assert found, "it has printed no hint"
        return found[2], found[1]

    def run_commands(self, hint):
        """Run the commands that a hint quotes, in its order; return the output of the last."""
        parts = re.split(r"\. |; otherwise ", hint)
        sentences = (one for one in parts if not one.startswith(("If ", "After ")))
        commands = re.findall(r"`bridge ([^`]+)`", " ".join(sentences))
        assert commands, hint
        return [self._run(shlex.split(command), hint) for command in commands][-1]

    def _run(self, command, hint):
        named = [one for one in _DECISIONS if f"`{one}`" in hint]
        while (ended := self._at_a_terminal(command)).work_code:
            asked = [one for one in named if one in ended.err.rpartition("→")[2]]
            assert asked, f"{command} has failed: {ended.err[-1000:]}"
            named.remove(asked[0])
            if asked[0].startswith("--"):
                command += asked[0].split()
            else:
                self.set(**dict([asked[0].split(": ")]))
        return ended.out

    def _at_a_terminal(self, command):
        with patch("sys.stdin"), patch("click.confirm"):
            return self.bridge.end_of_call(*command)


class MongodbScene(Scene):
    """The collection `events` of actor-ts takes the table's place."""

    def __init__(self, request, url, servers, journal):
        super().__init__(request, "sqlite://", servers, journal | {"url": url})
        self.events = self.stack.enter_context(MongoClient(url)).get_database()["events"]
        self.events.create_index([("persistenceId", 1), ("sequenceNr", 1)], unique=True)

    def add(self, key="a"):
        n = len(self.expected[key]) + 1
        event = {"persistenceId": key, "sequenceNr": n, "payload": json.dumps({"n": n})}
        self.events.insert_one(event | {"tags": ["order"], "timestamp": int(time.time() * 1000)})
        self.expected[key].append(n)
        return n
