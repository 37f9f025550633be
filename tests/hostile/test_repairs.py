"""The read model equals a fold of the journal after kills, failures, retries and a reset.

Three workers share twelve partitions; one of them has a batch handler. Events arrive throughout.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import psycopg
import pytest

from bridge.errors import OperatorError, UnavailableError
from tests.hostile.failing_read_model import (
    BY_BATCH,
    BY_EVENT,
    DATABASE,
    FIXED,
    TAG,
    ReadModel,
    fold,
)
from tests.hostile.relays import Bridge, Relay, write_config
from tests.services import KafkaBroker, PostgresServer
from tests.tiers import slow
from tests.waiting import wait_until

_LIMIT_S = 180.0
_WORKERS = (BY_BATCH, BY_EVENT, BY_EVENT)
_EVENTS_PER_ENTITY = 25
_EVENTS_PER_WAIT = 1_000
_BAD_EVERY = 997

_APPEND = """
INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, tags, timestamp_ms)
SELECT 'order-' || n %% %(entities)s, n / %(entities)s + 1,
       CASE WHEN n %% %(bad)s = 0 THEN 'Bad' ELSE 'Good' END, convert_to(n::text, 'UTF8'),
       ARRAY[%(tag)s], 1700000000000 + n
FROM generate_series(%(first)s::int, %(last)s::int) AS n ORDER BY n
"""
_JOURNAL = "SELECT persistence_id, payload FROM bridge_events ORDER BY persistence_id, sequence_nr"

_SMALL = ("retry", "reset", "kill")
_FULL = ("kill", "retry", "kill", "kill", "reset", "kill", "retry", "kill", "kill", "retry")


@pytest.fixture(params=[*slow("postgresql"), "mariadb"])
def model_url(
    request: pytest.FixtureRequest, postgres: PostgresServer, mysql_database: Callable[..., str]
) -> Iterator[str]:
    if request.param == "mariadb":
        yield mysql_database("mariadb")
        return
    url = postgres.create_database()
    yield url
    postgres.drop_database(url)


@pytest.mark.parametrize(
    ("events", "faults"),
    [
        pytest.param(3_000, _SMALL, marks=pytest.mark.timeout(600)),
        pytest.param(100_000, _FULL, marks=[pytest.mark.slow, pytest.mark.timeout(1_200)]),
    ],
    ids=["small", "full"],
)
def test_the_read_model_is_the_fold_of_the_journal_after_repairs(
    events: int,
    faults: tuple[str, ...],
    model_url: str,
    database_url: str,
    kafka: KafkaBroker,
    app: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    bridge = Bridge(tmp_path / "bridge.yaml", tmp_path / "bridge.log")
    journal = {"url": database_url, "layout": "bridge"}
    write_config(
        bridge.config,
        app=app,
        bootstrap_servers=kafka.bootstrap_servers,
        journal=journal,
        partitions=12,
    )
    bridge.call("init")
    monkeypatch.setenv(DATABASE, model_url)
    model, rng, share = ReadModel(model_url), random.Random(), events // len(faults)
    with ExitStack() as stack:
        connection = stack.enter_context(psycopg.connect(database_url, autocommit=True))
        relay = stack.enter_context(Relay(bridge))
        workers = [stack.enter_context(Relay(bridge, "project", target)) for target in _WORKERS]

        def wait_for(condition: Callable[[], bool], what: str) -> None:
            def holds() -> bool:
                for process in (relay, *workers):
                    process.check_alive()
                return condition()

            wait_until(holds, _LIMIT_S, what)

        victims = rng.sample(range(len(workers)), len(workers))
        for step, fault in enumerate(faults):
            enough = model.applied() + rng.randint(share // 4, share // 2)
            numbers = {"first": step * share, "last": (step + 1) * share - 1}
            shape = {"entities": events // _EVENTS_PER_ENTITY, "bad": _BAD_EVERY, "tag": TAG}
            connection.execute(_APPEND, numbers | shape)
            wait_for(lambda: model.applied() >= enough, f"{enough} events are applied")  # noqa: B023
            if fault == "kill":
                victim = victims.pop() if victims else rng.randrange(len(workers))
                workers[victim].kill()
                workers[victim] = stack.enter_context(Relay(bridge, "project", _WORKERS[victim]))
                continue
            wait_for(lambda: model.dead_letters() > 0, "an event is a dead letter")
            if fault == "reset":
                bridge.run("projection", "reset", BY_EVENT, "--yes")
            else:
                _retry(bridge, rng.choice(_WORKERS))
        # In steps: on a busy machine the whole backlog takes longer than one wait may.
        for passed in range(_EVENTS_PER_WAIT, events + 1, _EVENTS_PER_WAIT):
            wait_for(lambda: model.passed() >= passed, f"{passed} events are passed")  # noqa: B023
        assert model.dead_letters() > 0
        wait_for(lambda: _retry(bridge, BY_EVENT) and not model.dead_letters(), "none waits")
        expected = fold(connection.execute(_JOURNAL))
    assert sum(chain.number for chain in expected.values()) == events
    assert model.chains() == expected
    log = bridge.log.read_text()
    seen = {
        name: log.count(f'"{name}"')
        for name in ("claimed", "event_failed", "dead_lettered", "unavailable")
    }
    print(f"{events} events, {dict(Counter(faults))}, log lines: {seen}")


def _retry(bridge: Bridge, target: str) -> bool:
    """Retry all dead letters with a handler that only fails at random; True if it never did."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(FIXED, "1")
        ended = bridge.end_of_run("projection", "dlq", "retry", target, "--all", timeout_s=_LIMIT_S)
    failed_again = ended.code == OperatorError.exit_code and " failed: RuntimeError " in ended.out
    assert ended.code in {0, UnavailableError.exit_code} or failed_again, ended
    return ended.code == 0
