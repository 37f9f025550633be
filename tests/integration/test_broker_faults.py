"""Brokers that die, freeze, lose responses or abort a transaction in the middle of commits."""

import random
from collections.abc import Callable

import pytest

from tests.hostile.relays import Relay
from tests.integration.conftest import StageFactory
from tests.integration.load import Load
from tests.integration.proxy import Api, Proxy
from tests.integration.stage import Stage, let_pass, rows
from tests.services import KafkaBroker, KafkaFactory
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(600)  # a busy machine takes its time to start brokers

_TRANSACTION_TIMEOUT_S = 15
_CALM_S = 0.02
"""Pause between a writer's transactions: the whole backlog of a fault is read and checked."""


def _expect_all(stage: Stage, relay: Relay, timeout_s: float = 60) -> None:
    """Assert that the same relay recovers and publishes everything exactly once."""
    stage.wait_for(stage.stored(), timeout_s)
    relay.check_alive()
    stage.judge()


@pytest.mark.slow
@pytest.mark.parametrize("away_s", [0, _TRANSACTION_TIMEOUT_S], ids=["back-at-once", "away-long"])
def test_a_killed_broker_loses_and_duplicates_nothing(
    away_s: float, fragile_stage: Stage, fragile_kafka: KafkaBroker
) -> None:
    with fragile_stage.relay() as relay:
        with Load(fragile_stage.url):
            for _ in range(2):
                fragile_stage.wait_for_traffic(relay)
                fragile_kafka.kill()
                let_pass(away_s)
                fragile_kafka.start()
            fragile_stage.wait_for_traffic(relay)
        _expect_all(fragile_stage, relay)


@pytest.mark.slow
def test_brokers_of_a_cluster_killed_in_turn_lose_and_duplicate_nothing(
    private_kafka: KafkaFactory, make_stage: StageFactory
) -> None:
    cluster = private_kafka(3)
    stage = make_stage(servers=cluster.bootstrap_servers)
    with stage.relay() as relay:
        with Load(stage.url):
            for node in (1, 2, 3):
                stage.wait_for_traffic(relay)
                cluster.kill(node)
                stage.wait_for_traffic(relay)
                cluster.start(node)
        _expect_all(stage, relay)


@pytest.mark.parametrize(
    "pause_s",
    [3, pytest.param(_TRANSACTION_TIMEOUT_S + 7, marks=pytest.mark.slow)],
    ids=["shortly", "beyond-the-transaction-timeout"],
)
@pytest.mark.slow
def test_a_frozen_broker_loses_and_duplicates_nothing(
    pause_s: float, fragile_stage: Stage, fragile_kafka: KafkaBroker
) -> None:
    with fragile_stage.relay() as relay:
        with Load(fragile_stage.url, threads=2, pause_s=_CALM_S) as load:
            fragile_stage.wait_for_traffic(relay)
            fragile_kafka.pause()
            let_pass(pause_s)
            fragile_kafka.resume()
            assert load.committed
            fragile_stage.wait_for_traffic(relay)
        _expect_all(fragile_stage, relay)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("publisher", "failure"), [("bulk", "not delivered in time"), ("librdkafka", "FENCED")]
)
def test_a_transaction_that_the_broker_aborted_is_retried(
    publisher: str, failure: str, fragile_kafka: KafkaBroker, make_stage: StageFactory
) -> None:
    """A relay frozen inside a transaction comes back after the broker has aborted it.

    `bulk` finds its own, shorter deadline expired before the broker can fence it.
    """
    kafka = {"publisher": publisher}
    stage = make_stage(servers=fragile_kafka.bootstrap_servers, more={"kafka": kafka})
    with stage.relay() as relay:
        with Load(stage.url, threads=2, pause_s=_CALM_S):
            stage.wait_for_traffic(relay)
            wait_until(lambda: _fails_when_frozen(stage, relay, failure), 120, failure)
        _expect_all(stage, relay)


def _fails_when_frozen(stage: Stage, relay: Relay, failure: str) -> bool:
    """Return False if it had already requested the commit, or has failed in another way."""
    stage.freeze_inside_a_transaction(relay)
    wait_until(lambda: not stage.reader.has_open_transaction(), 60, "the end of the transaction")
    relay.resume()
    stage.wait_for_traffic(relay, 200)
    return failure in relay.printed()


_LOST_IN_CI = {("auto", Api.PRODUCE), ("auto", Api.END_TXN), ("librdkafka", Api.END_TXN)}


@pytest.mark.parametrize(
    ("publisher", "api"),
    [
        pytest.param(
            publisher,
            api,
            id=f"{publisher}-{api.name.lower()}",
            marks=() if (publisher, api) in _LOST_IN_CI else pytest.mark.slow,
        )
        for publisher in ("auto", "librdkafka")
        for api in Api
        if api not in (Api.API_VERSIONS, Api.METADATA)  # a steady relay does not depend on them
    ],
)
def test_responses_lost_after_the_broker_acted_lose_and_duplicate_nothing(
    api: Api, publisher: str, make_stage: StageFactory, kafka: KafkaBroker
) -> None:
    losses = 1 if api is Api.INIT_PRODUCER_ID else 5
    with Proxy(kafka.bootstrap_servers) as proxy:
        stage = make_stage(relay_servers=proxy.address, more={"kafka": {"publisher": publisher}})
        if api in (Api.INIT_PRODUCER_ID, Api.FIND_COORDINATOR, Api.DESCRIBE_GROUPS):
            proxy.lose_answers(api, losses)  # only requested at startup
        with stage.relay() as relay:
            with Load(stage.url, pause_s=_CALM_S):
                stage.wait_for_traffic(relay)
                rng = random.Random(api.name)
                while proxy.lost[api] < losses:
                    stage.wait_for_traffic(relay, rng.randint(1, 20))
                    before = proxy.lost[api]
                    proxy.lose_answers(api, 1)
                    wait_until(_grows(proxy, api, before), 30, "a lost answer")
                stage.wait_for_traffic(relay)
            _expect_all(stage, relay)


def test_relays_with_different_publishers_take_turns(make_stage: StageFactory) -> None:
    stage = make_stage()
    with Load(stage.url, pause_s=_CALM_S):
        for publisher in ("bulk", "librdkafka"):
            with Relay(stage.bridge.but_for("kafka.publisher", publisher, publisher)) as relay:
                stage.wait_for_traffic(relay)
                relay.kill()
            assert f'"publisher": "{publisher}"' in relay.printed()
    with stage.relay() as relay:
        _expect_all(stage, relay)


def _grows(proxy: Proxy, api: Api, before: int) -> Callable[[], bool]:
    return lambda: proxy.lost[api] > before


@pytest.mark.slow
def test_a_small_client_queue_waits_for_a_frozen_broker(
    fragile_kafka: KafkaBroker, make_stage: StageFactory
) -> None:
    queue = {"publisher": "librdkafka", "properties": {"queue.buffering.max.messages": "100"}}
    stage = make_stage(
        servers=fragile_kafka.bootstrap_servers,
        more={"kafka": queue, "relay": {"batch_max_records": 1000}},
    )
    with stage.relay() as relay:
        stage.append(rows("first", 1))
        stage.wait_for(stage.stored())
        fragile_kafka.pause()
        stage.append([e for n in range(10) for e in rows(f"e-{n}", 100)])
        let_pass(10)
        fragile_kafka.resume()
        _expect_all(stage, relay)
