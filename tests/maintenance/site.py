"""A journal in production: older rows, busy writers, and a relay with the least privileges."""

import json
import secrets
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

from sqlalchemy import make_url, text

from bridge.admin.context import JournalContext
from bridge.admin.health.bypassed import unseen_rows
from bridge.config import load_config
from tests.integration.conftest import LONG_SESSIONS
from tests.integration.outbox_stage import OutboxStage
from tests.service.port import served

_TABLE = (
    "CREATE TABLE journal (entity varchar(20), nr bigint, period int, id char(36) NOT NULL, "
    "payload text NOT NULL, at timestamp(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), "
    "PRIMARY KEY (entity, nr{period}))"
)
_INSERT = text(
    "INSERT INTO journal (entity, nr, period, id, payload) VALUES (:key, :n, :period, :id, :body)"
)
_DELETE = text("DELETE FROM journal WHERE entity = 'deleted' AND nr <= :n")
_KEPT = ("a", "b", "c")
_ALERTING_GAUGES = (
    "bridge_late_records_total",
    "bridge_loss_reported",
    "bridge_lost_events",
    "bridge_parked_entities",
)


class Site(OutboxStage):
    """The table `journal`, whose rows from before `bridge init` are in period 0.

    Args:
        log: read the log, and not a trigger's copies.
        shape: ``store`` has sequence numbers, and ``outbox`` has neither those nor a time.
        partitioned: the table has the partitions `p0` and `p1`, by period.
        journal: further keys of the journal's configuration.

    Attributes:
        period: that of new rows.
        padding: further bytes in each new payload.
        lost_broker: an address whose failed connections librdkafka may log.
        role: the relay's.
        relay: the running one.
        cleanup: is closed after the last check.
    """

    def __init__(
        self, folder, url, servers, app, *, log, shape="outbox", partitioned=False, **journal
    ):
        super().__init__(folder, url, servers, app)
        self.period, self.padding = 0, 0
        self.lost_broker = None
        self.role = app.replace("-", "_")
        self.cleanup, self._relays, self._writers = ExitStack(), ExitStack(), ExitStack()
        self._is_store = shape == "store"
        self._written = dict.fromkeys((*_KEPT, "deleted"), 0)
        columns = {"persistence_id": "entity", "payload": "payload", "tags": ["order"]}
        own = {"sequence_nr": "nr", "timestamp": "at"} if self._is_store else {"event_id": "id"}
        reader = {} if log else {"ordering": "auto", "install": "outbox"}
        self.journal = {"layout": "custom", "table": "journal", "columns": columns | own}
        self.journal |= reader | journal
        self._create_table(partitioned=partitioned)
        with self.engine.begin() as connection:
            self._insert(connection, _KEPT)
        self.period = 1
        self._left_out = dict(self._written) if journal.get("start") == "now" else {}

    @contextmanager
    def stays_quiet(self, tolerated=()):
        """Run the block under load; assert that it loses nothing, and raises no alarm.

        Args:
            tolerated: the log events, or error codes, of an outage.
        """
        self.tolerated = set(tolerated)
        with self.cleanup, self._relays, self._writers:
            self.sql(f"CREATE USER {self.role}" + (" REPLICATION" if self.is_postgres else ""))
            self.init()
            self.start_relay()
            if self._left_out:  # with a trigger, `start: now` is the moment of the first cursor
                self.relay.wait(lambda: self.relay.lines("attached"), "the relay has started")
            self.start_writers()
            self.wait_for_traffic()
            yield self
            self.wait_for_traffic()
            self.stop_writers()
            self.wait_for_all()
            self.require_no_alarm()
            [status] = json.loads(self.bridge.call("status", "--json"))["journals"]
            assert not status["problems"], status
            report = self.bridge.verify()
            assert report["result"] == "agree", report
            assert not report["coverage"].get("given_up"), report
            self.stop_relay()

    def init(self):
        """Write `journal` to the configuration, and run `bridge init`."""
        self.configure(LONG_SESSIONS, **self.journal)
        self.bridge.call("init", "--relay-role", self.role)

    def start_relay(self):
        """Start a relay, while no other runs."""
        self._published_before = len(self.records()) + sum(self._left_out.values())
        url = make_url(self.url).set(username=self.role).render_as_string()
        bridge = self.bridge.but_for("journals.orders.url", url, "restricted")
        self.relay = self._relays.enter_context(served(bridge, "served", check_interval_ms=1000))

    def stop_relay(self):
        assert self.relay.process.terminate() == 0
        self._relays.close()

    def start_writers(self):
        stop = threading.Event()

        def write():
            with closing(self.engine.connect()) as connection:
                while not stop.wait(0.1):
                    self._commit(connection)

        self._writer = self._writers.enter_context(ThreadPoolExecutor(1)).submit(write)
        self._writers.callback(self._writer.result)
        self._writers.callback(stop.set)

    def stop_writers(self):
        self._writers.close()

    def append(self, transactions):
        """Commit transactions of four events, while the writers are stopped."""
        with closing(self.engine.connect()) as connection:
            for _ in range(transactions):
                self._commit(connection)

    def wait_for_traffic(self):
        """Wait until the relay has published events that are written after this call."""
        enough = sum(self._written.values()) + 2 * len(self._written)

        def published():
            assert not self._writer.done(), self._writer.exception()
            return self.relay.metric("bridge_records_published_total") or 0

        before = self._published_before
        self.relay.wait(lambda: before + published() >= enough, "new events are published")

    def wait_for_all(self):
        """Wait until each event has arrived, once and in order, while the writers are stopped."""
        expected = {
            key: list(range(self._left_out.get(key, 0) + 1, last + 1))
            for key, last in self._written.items()
        }
        count = sum(map(len, expected.values()))
        self.relay.wait(lambda: len(self.records()) >= count, "all events arrive")
        assert (found := self.values()) == expected, (found, self._written)

    def administer(self, *statements):
        """Run each statement by itself, in one session."""
        with self.engine.execution_options(isolation_level="AUTOCOMMIT").connect() as connection:
            for statement in statements:
                connection.execute(text(statement))

    def require_no_alarm(self):
        """Assert that no relay has logged a warning so far, and no alert's condition is met."""
        self.relay.wait_for_state("leading")
        alarms = [s for s in self.relay.samples() if s.name in _ALERTING_GAUGES and s.value]
        loud = [line for line in self.relay.lines() if line["level"] != "info"]
        if self.lost_broker:
            loud = [line for line in loud if self.lost_broker not in line["event"]]
        alarms += [one for one in loud if not self.tolerated & {one["event"], one.get("code")}]
        # The relay's own count may be an hour old.
        unseen = unseen_rows(JournalContext(load_config(self.bridge.config, {}), "orders"))
        assert (alarms, sum(unseen)) == ([], 0), (alarms, unseen)

    def _create_table(self, *, partitioned):
        table = _TABLE.format(period=", period" if partitioned else "")
        if not partitioned:
            self.sql(table)
        elif self.is_postgres:
            parts = (f"CREATE TABLE p{n} PARTITION OF journal FOR VALUES IN ({n})" for n in (0, 1))
            self.sql(f"{table} PARTITION BY LIST (period)", *parts)
        else:
            parts = ", ".join(f"PARTITION p{n} VALUES LESS THAN ({n + 1})" for n in (0, 1))
            self.sql(f"{table} PARTITION BY RANGE (period) ({parts})")

    def _commit(self, connection):
        """An outbox deletes its new row at once, and an event store keeps an entity's last."""
        with connection.begin():
            self._insert(connection, list(self._written))
            if self.journal.get("install") != "columns":  # that mode keeps no copy of a row
                connection.execute(_DELETE, {"n": self._written["deleted"] - self._is_store})

    def _insert(self, connection, keys):
        for key in keys:
            n = self._written[key] = self._written[key] + 1
            body = json.dumps({"n": n, "padding": secrets.token_hex(self.padding // 2)})
            row = {"key": key, "n": n, "period": self.period, "id": str(uuid.uuid4()), "body": body}
            connection.execute(_INSERT, row)
