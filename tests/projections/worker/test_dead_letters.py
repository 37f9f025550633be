"""Batch handlers and dead letters, on an applier without a broker."""

import asyncio
import sqlite3
from contextlib import closing

import pytest
from sqlalchemy import text

from bridge.config import Config
from bridge.core.model.backoff import Backoff
from bridge.core.projection.offsets import EntityKey, PartitionKey
from bridge.errors import ConfigError, OperatorError
from bridge.kafka.factory import topic_names
from bridge.projections import MemoryStore, Projection, SqlStore
from bridge.projections.repairs import Repairs
from bridge.projections.stores.base import opened
from bridge.projections.stores.control import PartitionStart
from bridge.projections.worker.applier import Applier
from bridge.projections.worker.assemble import subscription_of
from bridge.projections.worker.loop import require_same_tags
from bridge.records.encoder import RowEncoder
from bridge.records.inbound import InboundRecord
from tests.records.rows import facts, row

_JOURNALS = {"orders": {"url": "sqlite:///journal.db", "layout": "bridge"}}
_CONFIG = Config.model_validate(
    {"app": "shop", "kafka": {"bootstrap_servers": "localhost:1"}, "journals": _JOURNALS}
)
_TOPIC = "shop.orders"
_KEY = PartitionKey("totals", _TOPIC, 0)
_EVENTS = [f"{entity}{number}" for number in range(1, 5) for entity in "ab"]


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch):
    monkeypatch.setattr(
        "bridge.projections.worker.applier.RETRY_PAUSE", Backoff(first_ms=1, max_ms=1)
    )


class Model:
    """A SQLite read model that lists events named like `a1`, and a handler that fails at `bad`."""

    def __init__(self, folder, kind, **options):
        self.bad, self.calls, self.outside = {"a2"}, [], []
        self.file = folder / "model.db"
        self.store = SqlStore(f"sqlite:///{self.file}")
        batch, self.transactional = "batch" in kind, "at_least_once" not in kind
        function = self._batch if batch else self._one
        self.projection = Projection(
            "totals",
            ["orders"],
            store=self.store,
            delivery="exactly_once" if self.transactional else "at_least_once",
            **{"batch_handler" if batch else "handler": function, "attempts": 2} | options,
        )
        self.subscription = subscription_of(self.projection, _CONFIG)
        self.releasing, self.stop_at = False, None
        self.applier = Applier(
            self.projection, self.subscription, self._pause, is_releasing=lambda: self.releasing
        )

    async def _pause(self, _ms):
        return self.releasing

    async def _one(self, event, tx=None):
        await self._batch([event], tx)

    async def _batch(self, events, tx=None):
        names = [f"{event.persistence_id}{event.sequence_nr}" for event in events]
        self.calls.append(names)
        self.releasing |= self.stop_at in names
        if tx is not None:
            await tx.execute(text("INSERT INTO applied VALUES (:n)"), [{"n": n} for n in names])
        if self.bad.intersection(names):
            raise ValueError("secret")
        self.outside += names

    def run(self, play):
        async def work():
            async with opened(self.store):
                await require_same_tags(self.projection, self.subscription.topics_by_tag)
                self.sql("CREATE TABLE IF NOT EXISTS applied (name text)")
                await play(Repairs(self.projection, "ada@desk"))

        asyncio.run(work())

    def sql(self, statement):
        with closing(sqlite3.connect(self.file)) as connection, connection:
            return [name for (name,) in connection.execute(statement)]

    def applied(self):
        return self.sql("SELECT name FROM applied") if self.transactional else self.outside

    async def feed(self, names):
        """Apply the records from the stored offset on, claiming again as a worker does."""
        records = [_record(offset, name) for offset, name in enumerate(names)]
        while (claim := await self.store.claim(_KEY, "id", 0)).next_offset < len(records):
            await self.applier.apply(claim, records[claim.next_offset :])


def _record(offset, name):
    if name is None:
        return InboundRecord(_TOPIC, 0, offset, b"key", b"value", [])
    stored = row(name[0], int(name[1:]), tags=("orders",))
    encoder = RowEncoder(topic_names(_CONFIG, "orders"), "/shop/orders")
    (record,) = encoder.encode([stored], {_TOPIC: facts(_TOPIC, partitions=1)}, 0)[0].records
    headers = [(header, value.encode()) for header, value in record.headers]
    return InboundRecord(_TOPIC, 0, offset, record.key, record.value, headers)


def _entity(name):
    return EntityKey("/shop/orders", name.encode())


_kinds = pytest.mark.parametrize("kind", ["one", "batch", "at_least_once", "at_least_once batch"])


@_kinds
def test_an_entity_waits_in_order_while_others_go_on(tmp_path, kind):
    model = Model(tmp_path, kind, on_error="dead_letter")

    async def play(repairs):
        await model.feed([*_EVENTS, "a3"])  # with a duplicate
        assert model.applied() == ["a1", "b1", "b2", "b3", "b4"]
        ((first, count),) = await repairs.control.waiting("totals")
        assert (first.event.sequence_nr, count) == (2, 3)
        assert first.error.startswith("ValueError at test_dead_letters.py:")
        with pytest.raises(TimeoutError, match="'a'/2"):
            await model.projection.wait_for("a", 2, timeout=0.05)
        await model.projection.wait_for("a", 1, timeout=30)

        model.bad = {"a3"}
        applied, (letter, error) = await repairs.retry(_entity("a"))
        assert (applied, letter.event.sequence_nr, "secret" in error) == (1, 3, False)
        model.bad = set()
        await model.feed([*_EVENTS, "a3", "a5"])
        assert await repairs.retry(_entity("a")) == (3, None)
        assert await repairs.retry(_entity("a")) == (0, None)
        await model.feed([*_EVENTS, "a3", "a5", "a6"])
        assert [n for n in model.applied() if "a" in n] == [f"a{n}" for n in range(1, 7)]

    model.run(play)


@_kinds
def test_by_default_it_stops_at_the_event_and_skip_passes_only_that(tmp_path, kind):
    model = Model(tmp_path, kind)
    model.bad = {"b3"}

    async def play(repairs):
        assert await repairs.blocking_failures() == []
        with pytest.raises(OperatorError, match=r"(?s)'b'/3 .*bridge projection skip"):
            await model.feed(_EVENTS)
        assert model.applied() == _EVENTS[:5]
        (failure,) = await repairs.blocking_failures()
        assert await repairs.skip(failure, "refunded")
        assert not await repairs.skip(failure, "again")
        await model.feed([*_EVENTS, "b3"])
        assert model.applied() == [name for name in _EVENTS if name != "b3"]
        (audit,) = await repairs.control.skipped("totals")
        assert (audit.persistence_id, audit.sequence_nr, audit.offset) == ("b", 3, 5)
        assert (audit.by, audit.note) == ("ada@desk", "refunded")

    model.run(play)


def test_a_batch_handler_gets_growing_batches(tmp_path):
    model = Model(tmp_path, "batch", batch_max_records=4)
    model.bad = set()
    events = [f"a{number}" for number in range(1, 41)]
    model.run(lambda _: model.feed(events))
    assert [name for call in model.calls for name in call] == events
    assert max(map(len, model.calls)) == 4


def test_a_record_that_is_no_event_is_no_dead_letter_but_can_be_skipped(tmp_path):
    model = Model(tmp_path, "batch", on_error="dead_letter")

    async def play(repairs):
        with pytest.raises(OperatorError, match="it has no header"):
            await model.feed(["a1", "b1", None, "b2"])
        assert await repairs.skip(*await repairs.blocking_failures(), "")
        await model.feed(["a1", "b1", None, "b2"])
        assert model.applied() == ["a1", "b1", "b2"]

    model.run(play)


def test_dead_letters_still_hold_their_entity_after_a_change_to_stop(tmp_path):
    before, after = Model(tmp_path, "one", on_error="dead_letter"), Model(tmp_path, "one")
    before.run(lambda _: before.feed(["a1", "a2"]))

    async def play(repairs):
        await after.feed(["a1", "a2", "a3", "b1"])
        assert after.applied() == ["a1", "b1"]
        ((first, _),) = await repairs.control.waiting("totals")
        assert await repairs.discard(first, "")
        assert not await repairs.discard(first, "")
        await repairs.retry(_entity("a"))
        assert after.applied() == ["a1", "b1", "a3"]

    after.run(play)


def test_two_retries_at_once_apply_each_event_once(tmp_path):
    model = Model(tmp_path, "one", on_error="dead_letter")

    async def play(repairs):
        await model.feed(_EVENTS)
        model.bad = set()
        results = await asyncio.gather(*(repairs.retry(_entity("a")) for _ in range(2)))
        assert sum(result.applied for result in results) == 3
        assert [name for name in model.applied() if "a" in name] == ["a1", "a2", "a3", "a4"]

    model.run(play)


async def _empty(tx):
    await tx.execute(text("DELETE FROM applied"))


def _empty_plain(tx):
    tx.execute(text("DELETE FROM applied"))


@pytest.mark.parametrize("on_reset", [_empty, _empty_plain, lambda tx: _empty(tx)])  # noqa: PLW0108
def test_a_reset_rebuilds_and_forgets_failures(tmp_path, on_reset):
    model = Model(tmp_path, "one", on_error="dead_letter", on_reset=on_reset)

    async def play(repairs):
        await model.feed(_EVENTS)
        (failure,) = await repairs.control.failures("totals")
        await repairs.reset({"orders": [_TOPIC]}, {_KEY[1:]: PartitionStart("id", 0)})
        assert (model.applied(), list(await repairs.control.waiting("totals"))) == ([], [])
        assert not await repairs.skip(failure, "")
        model.bad = set()
        await model.feed(_EVENTS)
        assert model.applied() == _EVENTS

    model.run(play)


def test_a_failing_on_reset_changes_nothing(tmp_path):
    async def on_reset(tx):
        await _empty(tx)
        await tx.execute(text("DELETE FROM misspelled"))

    model = Model(tmp_path, "one", on_reset=on_reset)

    async def play(repairs):
        await model.feed(["b1"])
        with pytest.raises(OperatorError, match=r"on_reset failed: .* at test_dead_letters.py:\d+"):
            await repairs.reset({"orders": [_TOPIC]}, {_KEY[1:]: PartitionStart("id", 0)})
        await model.feed(["b1", "b2"])
        assert model.applied() == ["b1", "b2"]

    model.run(play)


@pytest.mark.parametrize("kind", ["one", "at_least_once"])
def test_a_slow_batch_ends_between_two_events(tmp_path, monkeypatch, kind):
    model = Model(tmp_path, kind)
    model.bad = set()
    model.applier._sizer.events = 500
    monkeypatch.setattr("bridge.projections.worker.applier.SLICE_S", -1)
    model.stop_at = "a2"

    async def play(_):
        claim = await model.store.claim(_KEY, "id", 0)
        await model.applier.apply(claim, [_record(*one) for one in enumerate(_EVENTS)])
        assert model.outside == ["a1", "b1", "a2"]
        stored = (await model.store.stored("totals"))[_KEY[1:]].next_offset
        assert stored == len(model.applied()) == (0 if model.transactional else 3)

    model.run(play)


@pytest.mark.parametrize(
    ("options", "what"),
    [
        ({}, "either handler or batch_handler"),
        ({"handler": print, "batch_handler": print}, "either handler or batch_handler"),
        ({"batch_handler": lambda _: None}, r"called with \(events, tx\)"),
        ({"handler": lambda *_: None, "on_error": "skip"}, "unknown on_error"),
        ({"handler": lambda *_: None, "on_reset": lambda: None}, r"called with \(tx\)"),
        ({"handler": lambda *_: None, "store": None}, "no store"),
    ],
)
def test_invalid_options_are_refused(options, what):
    with pytest.raises(ConfigError, match=what):
        Projection("totals", ["orders"], **{"store": MemoryStore(), **options})
