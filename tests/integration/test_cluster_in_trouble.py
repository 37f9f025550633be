"""A cluster of three brokers in trouble: elections, lost brokers, a full disk, quotas."""

import re
from collections.abc import Iterator
from contextlib import closing, suppress

import pytest

from bridge.core.relay.effects import Verdict
from bridge.errors import UnavailableError
from bridge.kafka.admin.topic_settings import TAG_TOPIC_CONFIG, TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.bulk.producer import TransactionalProducer
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from tests.contracts.missing_markers import OutageContract
from tests.contracts.publisher import BATCH_BYTES
from tests.hostile.relays import Relay
from tests.integration.administration import Administrator
from tests.integration.conftest import IMPATIENT, LONG_SESSIONS, StageFactory
from tests.integration.load import Load
from tests.integration.outage import RealOutage
from tests.integration.quotas import lift_limit, limit_producers
from tests.integration.stage import Stage, rows
from tests.services import KafkaBroker, ServiceMissingError, resolve_kafka
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(600)  # a busy machine takes its time to start brokers

_NODES = (1, 2, 3)
_TRANSACTION_LOG = "__transaction_state"
"""It has one partition here, whose leader coordinates every transaction."""


@pytest.fixture(scope="module")
def three_brokers() -> Iterator[KafkaBroker]:
    try:
        choice = resolve_kafka(disposable=True)
    except ServiceMissingError as error:
        pytest.fail(str(error), pytrace=False)
    with choice.start(len(_NODES), IMPATIENT) as cluster:
        yield cluster


@pytest.fixture
def cluster(three_brokers: KafkaBroker) -> KafkaBroker:
    """All three brokers are up and in sync, however the previous test ended."""
    three_brokers.start()
    Administrator(three_brokers.bootstrap_servers).wait_until_in_sync()
    return three_brokers


@pytest.fixture
def administrator(cluster: KafkaBroker) -> Administrator:
    return Administrator(cluster.bootstrap_servers)


@pytest.fixture
def trio(cluster: KafkaBroker, make_stage: StageFactory) -> Stage:
    """A stage on the three brokers; each of its topics is on all of them."""
    return make_stage(servers=cluster.bootstrap_servers)


def _expect_all(stage: Stage, relay: Relay) -> None:
    stage.wait_for(stage.stored(), 60)
    relay.check_alive()
    stage.judge()
    stage.bridge.verify()


@pytest.fixture
def spread(cluster: KafkaBroker, make_stage: StageFactory) -> Stage:
    """A stage with default settings; each broker leads one partition of its topic."""
    return make_stage(servers=cluster.bootstrap_servers, partitions=len(_NODES))


def _wait_until_replaced(cluster: KafkaBroker, node: int) -> None:
    """Wait until another broker reports that the node leads no partition."""
    other = cluster.bootstrap_servers.split(",")[node % len(_NODES)]

    def replaced() -> bool:
        leaders = Administrator(other).leaders()  # an older client might query the node itself
        return bool(leaders) and node not in leaders.values()

    wait_until(replaced, 90, f"other leaders than broker {node}")


def test_a_broker_killed_inside_a_transaction_loses_and_duplicates_nothing(
    spread: Stage, cluster: KafkaBroker, administrator: Administrator
) -> None:
    """The broker coordinates the transaction and leads a partition. The relay does without it."""
    with spread.relay() as relay:
        with Load(spread.url, pause_s=0.02):
            spread.wait_for_traffic(relay)
            node = administrator.leader(_TRANSACTION_LOG)
            spread.freeze_inside_a_transaction(relay)
            cluster.kill(node)
            relay.resume()
            _wait_until_replaced(cluster, node)
        spread.wait_for(spread.stored(), 90)
        with Load(spread.url, pause_s=0.02):
            cluster.start(node)
            spread.wait_for_traffic(relay)
        _expect_all(spread, relay)
    assert '"publisher": "bulk"' in relay.printed()


def test_a_broker_frozen_inside_a_transaction_loses_and_duplicates_nothing(
    spread: Stage, cluster: KafkaBroker, administrator: Administrator
) -> None:
    """The broker wakes up deposed, with the relay's requests still in its sockets."""
    with spread.relay() as relay:
        with Load(spread.url, pause_s=0.02):
            spread.wait_for_traffic(relay)
            node = administrator.leader(_TRANSACTION_LOG)
            spread.freeze_inside_a_transaction(relay)
            cluster.pause(node)
            try:
                relay.resume()
                _wait_until_replaced(cluster, node)
            finally:
                cluster.resume(node)
            spread.wait_for_traffic(relay)
        _expect_all(spread, relay)
    assert '"publisher": "bulk"' in relay.printed()


def test_an_election_away_and_back_loses_and_duplicates_nothing(
    spread: Stage, cluster: KafkaBroker, administrator: Administrator
) -> None:
    """A partition's leader shuts down in order, and is elected again after its restart."""
    with spread.relay() as relay:
        with Load(spread.url, pause_s=0.02):
            spread.wait_for_traffic(relay)
            node = administrator.leader(spread.topic())
            cluster.stop(node)
            _wait_until_replaced(cluster, node)
            spread.wait_for_traffic(relay)
            cluster.start(node)
            administrator.wait_until_in_sync()

            def leads_again() -> bool:
                administrator.elect_preferred_leaders()
                return administrator.leader(spread.topic()) == node

            wait_until(leads_again, 60, f"broker {node} leads again")
            spread.wait_for_traffic(relay)
        _expect_all(spread, relay)
    assert '"publisher": "bulk"' in relay.printed()


@pytest.mark.slow
def test_elections_lose_and_duplicate_nothing(
    trio: Stage, cluster: KafkaBroker, administrator: Administrator
) -> None:
    """Brokers restart in turn, so partition leaders and coordinators move away and back."""
    with trio.relay() as relay:
        with Load(trio.url, pause_s=0.02):
            for node in _NODES:
                trio.wait_for_traffic(relay)
                cluster.stop(node)
                trio.wait_for_traffic(relay)
                cluster.start(node)
                administrator.elect_preferred_leaders()
            trio.wait_for_traffic(relay)
        _expect_all(trio, relay)


@pytest.mark.slow
def test_a_broker_whose_disk_is_full_fails_over_to_the_others(
    trio: Stage, cluster: KafkaBroker, administrator: Administrator
) -> None:
    with trio.relay() as relay:
        with Load(trio.url):
            trio.wait_for_traffic(relay)
            full = administrator.leader(trio.topic())
            cluster.refuse_writes(full)
            cluster.wait_until_ended(full)
            trio.wait_for_traffic(relay)
            cluster.start(full)
            trio.wait_for_traffic(relay)
        _expect_all(trio, relay)


@pytest.mark.slow
def test_too_few_replicas_block_the_relay_until_they_are_back(
    make_stage: StageFactory, cluster: KafkaBroker, administrator: Administrator
) -> None:
    """One broker is down, and the topic requires all three in sync."""
    # The killed broker may coordinate the relay's group, so its session must outlast the election.
    trio = make_stage(servers=cluster.bootstrap_servers, more=LONG_SESSIONS)
    first, held = rows("a", 5), rows("a", 300, start=6)
    with trio.relay() as relay:
        trio.append(first)
        trio.wait_for(first)
        administrator.set_topic(trio.topic(), "min.insync.replicas", "3")
        follower = next(n for n in _NODES if n != administrator.leader(trio.topic()))
        cluster.kill(follower)
        trio.append(held)
        why = f"{trio.topic()}[0] has 2 of 3 replicas in sync"
        wait_until(lambda: why in relay.printed(), 100, "the reason")
        relay.check_alive()
        assert _in_sync_of_a_new_topic(cluster, f"{trio.app}-new") == "2"
        cluster.start(follower)
        trio.wait_for(held, 60)
        _expect_all(trio, relay)


@pytest.mark.parametrize(
    "flush_timeout_s", [6.0, 60.0], ids=["producer gives up", "leader gives up"]
)
def test_a_follower_that_dies_while_a_batch_is_on_its_way_is_named(
    cluster, administrator, app, monkeypatch, flush_timeout_s
):
    """The leader has accepted the batch, so no refusal makes the producer ask for metadata."""
    settings = KafkaSettings(cluster.bootstrap_servers, {})
    KafkaTopics(settings, TopicDefaults(1, -1)).ensure([app])
    administrator.set_topic(app, "min.insync.replicas", "3")
    produce = TransactionalProducer._produce

    async def produce_without_the_follower(*arguments):
        cluster.kill(follower)
        try:
            await produce(*arguments)
        finally:  # a busy machine can take longer than the time-out to miss the follower
            _wait_until_out_of_sync(cluster, follower, app)

    with closing(BulkPublisher(settings, app, app, 0, b"0")) as publisher:
        wait_until(lambda: publisher.open(BATCH_BYTES) is None, 60, "a coordinator")
        assert (publisher.begin() or publisher.commit(b"first")) is None
        # Without the coordinator, the leader could not verify the transaction, and would refuse.
        needed = administrator.leader(app), administrator.leader(_TRANSACTION_LOG)
        follower = next(n for n in _NODES if n not in needed)
        monkeypatch.setattr(TransactionalProducer, "_produce", produce_without_the_follower)
        publisher.FLUSH_TIMEOUT_S = flush_timeout_s
        failure = publisher.begin() or publisher.commit(b"second")
    assert failure.verdict is Verdict.NEW_PRODUCER
    assert f"{app}[0] has 2 of 3 replicas in sync" in failure.error.what


def _wait_until_out_of_sync(cluster, node, topic):
    """Wait until each of the other brokers knows that the node has left the topic's replicas."""
    addresses = dict(zip(_NODES, cluster.bootstrap_servers.split(","), strict=True))
    others = [Administrator(address) for other, address in addresses.items() if other != node]

    def is_out():
        return all(node not in other.in_sync(topic) for other in others)

    wait_until(is_out, 90, f"broker {node} is out of sync")


def _in_sync_of_a_new_topic(cluster: KafkaBroker, name: str) -> str:
    """Create a topic as a relay would, and return its `min.insync.replicas`."""

    def created() -> str | None:
        topics = KafkaTopics(KafkaSettings(cluster.bootstrap_servers, {}), TopicDefaults(1, -1))
        with suppress(UnavailableError):
            topics.ensure([name])
            return topics.facts_and_settings([name])[name][1]["min.insync.replicas"]
        return None

    return wait_until(created, 100, f"topic {name}")


@pytest.mark.slow
def test_without_a_quorum_the_relay_waits_and_then_resumes(
    trio: Stage, cluster: KafkaBroker
) -> None:
    """Two of three brokers are down: no leader can be elected and no transaction committed."""
    first, held = rows("a", 5), rows("a", 300, start=6)
    with trio.relay() as relay:
        trio.append(first)
        trio.wait_for(first)
        before = relay.printed()
        for node in (1, 2):
            cluster.kill(node)
        trio.append(held)
        complaint = re.compile("Kafka: |stands_by")  # whichever it misses first, leader or group
        wait_until(lambda: complaint.search(relay.printed(), len(before)), 60, "a complaint")
        relay.check_alive()
        cluster.start()
        trio.wait_for(held, 60)
        _expect_all(trio, relay)


@pytest.mark.parametrize(
    ("bytes_per_s", "entities"),
    [(60_000, 20), (25_000, 60)],
    ids=["slowly", "slower-than-a-transaction-may-be"],
)
@pytest.mark.slow
def test_throttled_by_a_quota_the_relay_is_slow_and_gets_through(
    bytes_per_s: float, entities: int, trio: Stage, cluster: KafkaBroker
) -> None:
    """At the lower quota, a full transaction would exceed the transaction timeout."""
    broker = cluster.bootstrap_servers.split(",")[0]
    events = [e for n in range(entities) for e in rows(f"e{n}", 25, padding=2000)]
    limit_producers(broker, bytes_per_s)
    try:
        with trio.relay() as relay:
            trio.append(events)
            trio.wait_for(events, 400)
            relay.check_alive()
            assert '"throttled"' in relay.printed()
    finally:
        lift_limit(broker)
    trio.judge()


def test_a_new_topic_is_found_whichever_broker_is_queried(cluster: KafkaBroker, app: str) -> None:
    """Other brokers learn of a topic shortly after the broker that created it."""
    one, *others = (
        KafkaTopics(KafkaSettings(address, {}), TopicDefaults(1, -1))
        for address in cluster.bootstrap_servers.split(",")
    )
    for number in range(20):
        name = f"{app}.{number}"
        one.create([name], 1, TAG_TOPIC_CONFIG)
        assert [list(other.facts([name, f"{name}-not"])) for other in others] == [[name]] * 2
        assert one.first_with_records([name]) is None


@pytest.fixture
def outage(cluster: KafkaBroker, app: str) -> RealOutage:
    return RealOutage(cluster, app)


class TestOutage(OutageContract):
    """A broker is down while transactions complete."""
