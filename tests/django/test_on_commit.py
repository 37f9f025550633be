"""A stop runs every function of `transaction.on_commit`, or says how many it has dropped."""

import asyncio
import os
import signal
import sys
import threading
from contextlib import nullcontext
from functools import partial

import pytest
from django.db import transaction

from bridge.cli.projection import _with_store
from bridge.core.projection.offsets import EntityKey, PartitionKey
from bridge.django import DjangoStore
from bridge.errors import OperatorError
from bridge.projections import Projection
from bridge.projections.repairs import Repairs
from bridge.projections.running import run_in_background
from bridge.projections.stores.base import CommitFailedError, opened
from bridge.projections.stores.control import entity_of
from bridge.projections.stores.transaction_guard import TransactionGuard
from tests.django.conftest import DATABASES
from tests.logs.capture import capture_logs
from tests.projections.handlers.test_handlers import (
    ALL,
    BAD,
    TOPIC,
    new_applier,
    new_record,
    project,
)
from tests.waiting import wait_until

pytestmark = [
    pytest.mark.usefixtures("migrated"),
    pytest.mark.parametrize("url", DATABASES[:1], indirect=True),
]


class Mails:
    """A handler that sends a mail for each event. That of event `BAD` waits to be released."""

    def __init__(self, logs):
        self.sent, self.logs = [], logs
        self.blocked, self.released = threading.Event(), threading.Event()

    def __call__(self, event, _tx):
        transaction.on_commit(lambda: self.send(event.sequence_nr))

    def all_at_once(self, *_):
        for number in ALL:
            transaction.on_commit(partial(self.send, number))

    def send(self, number):
        if number == BAD:
            self.blocked.set()
            self.released.wait(120)
        self.sent.append(number)

    def logged(self, event):
        return [line for line in self.logs if line["event"] == event]

    async def release_when_the_stop_waits(self):
        while all("error" in line for line in self.logged("on_commit_pending")):
            await asyncio.sleep(0.01)
        self.released.set()


@pytest.fixture
def mails(monkeypatch):
    monkeypatch.setattr("bridge.projections.running._LAST_BATCH_S", 0.05)
    with capture_logs() as logs:
        yield (mails := Mails(logs))
    mails.released.set()


class OneBatch:
    """A worker without a broker."""

    def __init__(self, handler, store):
        self._projection = Projection("totals", ["orders"], handler, store)

    async def run(self):
        async with self._projection.store as store:
            claim = await store.claim(PartitionKey("totals", TOPIC, 0), "id", 0)
            await new_applier(self._projection).apply(claim, [new_record(1, 0)])

    def stop(self):
        pass


async def stop_while_blocked(mails, store):
    async with run_in_background(OneBatch(mails.all_at_once, store)):
        assert await asyncio.to_thread(mails.blocked.wait, 60)


@pytest.mark.parametrize("max_idle_s", [0, 0.01, 60])
@pytest.mark.parametrize("is_shared", [False, True])
def test_a_stop_waits_for_all_functions(mails, max_idle_s, is_shared):
    async def play():
        store = DjangoStore(max_idle_s=max_idle_s)
        releasing = asyncio.create_task(mails.release_when_the_stop_waits())
        async with store if is_shared else nullcontext():
            await stop_while_blocked(mails, store)
            assert mails.sent == ALL
        await releasing

    asyncio.run(play())


def test_a_stop_counts_a_hung_function_and_those_after_it(mails, monkeypatch):
    monkeypatch.setattr("bridge.projections.handlers.on_commit.HUNG_S", 0)
    with pytest.raises(OperatorError, match=f"dropped {len(ALL[BAD - 1 :])} of"):
        asyncio.run(stop_while_blocked(mails, DjangoStore()))
    assert mails.sent == ALL[: BAD - 1]


def test_a_cancelled_stop_logs_the_number(mails):
    async def play():
        stopping = asyncio.create_task(stop_while_blocked(mails, DjangoStore()))
        while not mails.logged("on_commit_pending"):
            await asyncio.sleep(0.01)
        stopping.cancel()
        with pytest.raises(asyncio.CancelledError):
            await stopping

    asyncio.run(play())
    assert [line["number"] for line in mails.logged("on_commit_dropped")] == [len(ALL[BAD - 1 :])]


def test_a_hung_function_does_not_block_later_batches(mails, monkeypatch):
    monkeypatch.setattr("bridge.projections.handlers.on_commit.HUNG_S", 1)
    with pytest.raises(OperatorError, match="dropped 1 of"):
        project(mails, DjangoStore(max_idle_s=0.1), batch_max_records=1)
    assert sorted([*mails.sent, BAD]) == ALL


@pytest.mark.parametrize("repair", ["retry", "reset"])
def test_a_repair_waits_for_all_functions(mails, repair):
    project(lambda _event, _tx: 1 / 0, DjangoStore(), on_error="dead_letter")
    store = DjangoStore(max_idle_s=0.01)
    projection = Projection("totals", ["orders"], mails, store, on_reset=mails.all_at_once)

    async def play():
        releasing = asyncio.create_task(mails.release_when_the_stop_waits())
        async with opened(store):
            repairs = Repairs(projection, "anna")
            if repair == "reset":
                await repairs.reset({"orders": []}, {})
            else:
                (waiting,) = await repairs.control.waiting("totals")
                await repairs.retry(entity_of(waiting.first.event))
        assert sorted(mails.sent) == ALL
        await releasing

    asyncio.run(play())


@pytest.mark.parametrize("interruption", [asyncio.CancelledError(), CommitFailedError("lost")])
def test_the_functions_of_an_unconfirmed_commit_are_reported(mails, monkeypatch, interruption):
    commit = TransactionGuard.commit

    async def interrupted(guard):
        monkeypatch.setattr(TransactionGuard, "commit", commit)
        await commit(guard)
        raise interruption

    def handler(event, tx):
        if event.sequence_nr == ALL[-1]:
            monkeypatch.setattr(TransactionGuard, "commit", interrupted)
            mails.all_at_once(event, tx)

    is_stop = isinstance(interruption, asyncio.CancelledError)
    with pytest.raises(OperatorError, match="dropped 10 of") if is_stop else nullcontext():
        project(handler, DjangoStore())
    assert [line["number"] for line in mails.logged("on_commit_dropped")] == [len(ALL)]


def test_a_function_that_exits_does_not_drop_the_others(mails):
    mails.released.set()

    def handler(event, tx):
        transaction.on_commit(sys.exit)
        mails(event, tx)

    project(handler, DjangoStore())
    assert (mails.sent, len(mails.logged("on_commit_failed"))) == (ALL, len(ALL))


def test_sigterm_lets_a_command_finish_the_functions(mails, monkeypatch):
    def terminate():
        os.kill(os.getpid(), signal.SIGTERM)
        wait_until(lambda: mails.logged("on_commit_pending"), 60)
        mails.released.set()

    def handler(event, tx):
        transaction.on_commit(terminate)
        mails.all_at_once(event, tx)

    project(lambda *_: 1 / 0, DjangoStore(), attempts=1, on_error="dead_letter")
    projection = Projection("totals", ["orders"], handler, DjangoStore())
    monkeypatch.setattr("bridge.projections.loader.load_projection", lambda _: projection)
    at_exit = []
    before = signal.signal(signal.SIGTERM, lambda *_: at_exit.extend(mails.sent))
    try:
        with pytest.raises(asyncio.CancelledError):
            _with_store(
                "a:b",
                lambda _: Repairs(projection, "ada").retry(EntityKey("/shop/orders", b"anna")),
            )
    finally:
        signal.signal(signal.SIGTERM, before)
    assert at_exit == ALL
