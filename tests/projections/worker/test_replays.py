"""`Event.replayed` after resets, on every store, with an applier and without a broker."""

import asyncio
from dataclasses import replace

import pytest

from bridge.core.model.backoff import Backoff
from bridge.core.projection import offsets
from bridge.core.projection.offsets import EntityKey, PartitionKey
from bridge.projections import MemoryStore, Projection, SqlStore, replays
from bridge.projections.repairs import Repairs
from bridge.projections.stores.base import opened
from bridge.projections.stores.control import PartitionStart
from tests.projections.handlers.test_handlers import TOPIC, new_applier, new_record
from tests.projections.stores.databases import DATABASES, url_of

_ENTITIES = {"a": "anna", "b": "bert"}


class _Mailer:
    """A projection of one partition, whose events have names like `a1`; `a1!` is late."""

    def __init__(self, store, topic, **options):
        self.store, self.topic, self.topic_id = store, topic.split(), "id-1"
        self.fails, self.mails, self.replays = set(), [], []
        handler = {} if options else {"handler": self.one}
        given = {name: self.many if value is list else value for name, value in options.items()}
        self.projection = Projection(
            "mail", ["orders"], store=store, attempts=1, on_error="dead_letter", **handler | given
        )

    async def one(self, event, _tx=None):
        await self.many([event])

    async def many(self, events, _tx=None):
        names = [f"{event.persistence_id[0]}{event.sequence_nr}" for event in events]
        if self.fails.intersection(names):
            raise ValueError
        for name, event in zip(names, events, strict=True):
            assert not event.metadata
            (self.replays if event.replayed else self.mails).append(name)

    async def run(self, end=None):
        """Let a new worker apply the records up to an offset; one at a time if some fail."""
        key, records = PartitionKey("mail", TOPIC, 0), list(map(_record, enumerate(self.topic)))
        records, applier = records[:end], new_applier(self.projection)
        while (claim := await self.store.claim(key, self.topic_id, 0)).next_offset < len(records):
            claim = replace(claim, replays=await replays.read_replays(self.store.control, "mail"))
            rest = records[claim.next_offset :]
            await applier.apply(claim, rest[: 1 if self.fails else None])

    async def reset(self):
        self.replays.clear()
        starts = {(TOPIC, 0): PartitionStart(self.topic_id, 0)}
        await Repairs(self.projection, "ada").reset({"orders": [TOPIC]}, starts, keep_rows=True)

    async def retry(self, letter):
        self.fails.clear()
        entity = EntityKey("/shop/orders", _ENTITIES[letter].encode())
        assert (await Repairs(self.projection, "ada").retry(entity)).failed is None

    def expect(self, mails, replayed):
        assert (self.mails, self.replays) == (mails.split(), replayed.split())


def _record(numbered):
    offset, name = numbered
    record = new_record(int(name[1]), "ab".index(name[0]), late=name.endswith("!"))
    return record._replace(partition=0, offset=offset)


def _play(store, play):
    async def main():
        async with opened(store):
            await play()

    asyncio.run(main())


@pytest.fixture(params=["memory", *DATABASES])
def store(request, monkeypatch):
    monkeypatch.setattr(
        "bridge.projections.worker.applier.RETRY_PAUSE", Backoff(first_ms=1, max_ms=1)
    )
    return MemoryStore() if request.param == "memory" else SqlStore(url_of(request, request.param))


@pytest.mark.parametrize(
    "options", [{}, {"batch_handler": list, "delivery": "at_least_once"}], ids=["one", "batch"]
)
def test_only_applied_events_are_replays_also_after_a_second_reset(store, options, monkeypatch):
    monkeypatch.setattr("bridge.projections.stores.sql_locks._TRUSTED_S", 0.5)  # each reset pauses
    mailer = _Mailer(store, "a1 b1 a4 a2! b2 a3! a5", **options)

    async def play():
        await mailer.run(4)
        await mailer.reset()
        assert not await store.control.has_applied("mail", "anna", 1)
        await mailer.run(2)
        mailer.expect("a1 b1 a4 a2", "a1 b1")
        await mailer.reset()
        await mailer.run(6)
        mailer.expect("a1 b1 a4 a2 b2 a3", "a1 b1 a4 a2")
        await mailer.reset()
        await mailer.run()
        mailer.expect("a1 b1 a4 a2 b2 a3 a5", "a1 b1 a4 a2 b2 a3")

    _play(store, play)


def test_a_dead_letter_is_a_replay_only_if_it_was_ever_applied(store):
    mailer = _Mailer(store, "a1 b1 a2 a3 b2")

    async def play():
        mailer.fails = {"a2"}
        await mailer.run()
        await mailer.reset()
        await mailer.run(1)
        await mailer.reset()  # before it has come to them again
        mailer.fails = {"a1", "b2"}
        await mailer.run()
        await mailer.retry("a")
        mailer.expect("a1 b1 b2 a2 a3", "b1 a1")
        await mailer.reset()
        await mailer.run()
        mailer.expect("a1 b1 b2 a2 a3", "a1 b1 a2 a3 b2")

    _play(store, play)


@pytest.mark.parametrize("topic_id", ["id-1", "id-2"], ids=["truncated", "recreated"])
def test_new_events_at_old_offsets_are_no_replays(store, topic_id):
    mailer = _Mailer(store, "a1 a2 a3")

    async def play():
        await mailer.run()
        mailer.topic_id = topic_id
        mailer.topic = ["a1", "b1", "a4"] if topic_id == "id-1" else ["b1", "b2", "b3", "a3", "a4"]
        await mailer.reset()
        await mailer.run(1)
        await mailer.reset()
        await mailer.run()
        if topic_id == "id-1":
            mailer.expect("a1 a2 a3 b1 a4", "a1")
        else:
            mailer.expect("a1 a2 a3 b1 b2 b3 a4", "b1 a3")

    _play(store, play)


def test_entities_that_have_left_the_dedupe_state_are_recognized(store, monkeypatch):
    monkeypatch.setattr(offsets, "_SWEEP_OFFSETS", 1)
    for module in (offsets, replays):
        monkeypatch.setattr(module, "DEDUPE_WINDOW_OFFSETS", 2)
    mailer = _Mailer(store, "a1 a2 b1 b2 b3 a3")

    async def play():
        mailer.fails = {"a2"}
        await mailer.run(5)
        mailer.fails.clear()
        await mailer.reset()
        await mailer.run(5)
        mailer.expect("a1 b1 b2 b3 a2", "a1 b1 b2 b3")
        assert not await store.control.has_applied("mail", "anna", 1)
        await mailer.reset()
        await mailer.run()
        mailer.expect("a1 b1 b2 b3 a2 a3", "a1 a2 b1 b2 b3")

    _play(store, play)


def test_nothing_is_looked_up_without_a_reset_or_after_the_rebuild(monkeypatch):
    mailer = _Mailer(store := MemoryStore(), "a1 a2")

    async def play():
        with monkeypatch.context() as patch:
            patch.setattr(store.control, "history", None)
            await mailer.run(1)
        await mailer.reset()
        await mailer.run(1)
        monkeypatch.setattr(store.control, "history", None)
        await mailer.run()
        mailer.expect("a1 a2", "a1")

    _play(store, play)
