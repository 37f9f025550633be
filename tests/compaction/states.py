"""An outbox table whose events are their keys' whole states."""

import json

from bridge.config import load_config
from bridge.projections import Dispatcher, MemoryStore, Projection
from tests.compaction.cleaner import COMPACTED, compact
from tests.integration.outbox_stage import OutboxStage
from tests.projections.shop import catch_up
from tests.waiting import wait_until

_INSERT = (
    "INSERT INTO outbox (id, aggregatetype, aggregateid, type, payload) "
    "VALUES (:id, 'order', :key, 'Changed', :payload)"
)
_SLOTS = "FROM pg_replication_slots WHERE database = current_database()"


class States(OutboxStage):
    """`fold` has each key's latest state, by the writer's own account."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.topic, self.fold = f"{self.app}.order", {}
        self._model, self._store = {}, MemoryStore()
        self.create_outbox()

    def start(self, *, timed=False, rising=False, records=None, **journal):
        if rising:
            self.sql("ALTER TABLE outbox ADD n serial")
            journal["columns"] = {"id": "n"}
        if timed:
            self.sql("ALTER TABLE outbox ADD at timestamp(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3)")
            journal["columns"] = journal.get("columns", {}) | {"timestamp": "at"}
        self.configure({"topics": COMPACTED, "records": records or {}}, **journal)
        self.bridge.call("init")

    def change(self, **states):
        """Commit each of the keys' states by itself; None deletes the key."""
        for key, values in states.items():
            for n in values:
                payload = None if n is None else json.dumps({"n": n})
                self.sql(_INSERT, id=self.new_id(), key=key, payload=payload)
                self.fold[key] = n
        self.fold = {key: n for key, n in self.fold.items() if n is not None}

    def drain(self):
        self.bridge.call("relay", "--until-caught-up")

    def compact(self):
        compact(self.servers, self.topic)

    def lose_slot(self):
        wait_until(lambda: not self.sql(f"SELECT 1 {_SLOTS} AND active"), 60, "the slot is free")
        self.sql(f"SELECT pg_drop_replication_slot(slot_name) {_SLOTS}")

    def reanchor(self, *flags):
        """Return the key and state of each record that it adds."""
        end = max((one.offset for one in self.records()), default=-1)
        self.bridge.call("init")
        self.bridge.call("cursors", "reanchor", "--yes", "--drop-events", *flags)
        added = [one for one in self.records() if one.offset > end]
        return [(one.key.decode(), one.value and json.loads(one.value)["n"]) for one in added]

    def projected(self):
        """Let the projection catch up, and return its read model."""
        handler = Dispatcher()

        @handler.on("Changed")
        async def change(event):
            self._model[event.persistence_id] = event.json()["n"]

        @handler.on_deleted
        async def delete(event):
            self._model.pop(event.persistence_id, None)

        projection = Projection("states", ["order"], handler, self._store, attempts=1)
        catch_up(projection, load_config(self.bridge.config, {}))
        return self._model
