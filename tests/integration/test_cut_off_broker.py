"""A broker loses the controller, while clients still reach it and it names itself their leader."""

import socket
import time
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import reduce
from itertools import count, product

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from bridge.kafka.admin.topic_settings import COMPACTED_TOPIC_CONFIG, TAG_TOPIC_CONFIG
from tests.hostile.relays import Relay
from tests.integration.conftest import IMPATIENT
from tests.integration.forwarder import Forwarder
from tests.integration.sqlite_stage import SqliteStage
from tests.services.kafka import CONTROLLER_HOST, kafka_with_one_controller
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(600)

_CUT_OFF = 3
_LED_BY = {1: [1, 2, 3], 2: [2, 1, 3], 3: [3, 1, 2]}
_ROLES = {
    "leader": {"tag"},
    "coordinator": {"group", "transactions"},
    "everything": {"tag", "state", "group", "transactions"},
}


class _ControllerLink(Forwarder):
    """Forwards to the same port of the controller's host."""

    def __init__(self):
        super().__init__(CONTROLLER_HOST, 0)

    def _accept(self):
        self._server = (CONTROLLER_HOST, self.port)
        wait_until(lambda: self._closed or self._is_served(), 300, "the controller listens")
        super()._accept()

    def _is_served(self):
        with socket.socket() as probe:
            return probe.connect_ex(self._server) == 0


class _Cluster:
    """Three brokers; node n coordinates the ids that belong to partition n - 1."""

    def __init__(self, servers, link):
        self.servers, self.link = servers, link
        self.sound_servers = servers.rpartition(",")[0]
        for name in ("__consumer_offsets", "__transaction_state"):
            self.create(name, COMPACTED_TOPIC_CONFIG, 1, 2, 3)

    def create(self, name, config, *leaders):
        replicas = [_LED_BY[leader] for leader in leaders]
        config = config | {"min.insync.replicas": "2"}
        topic = NewTopic(name, len(leaders), replica_assignment=replicas, config=config)
        admin = self._admin()
        admin.create_topics([topic])[name].result(60)

    def leaders(self):
        topics = self._admin().list_topics(timeout=60).topics.values()
        return {one.leader for topic in topics for one in topic.partitions.values()}

    def coordinator(self, group):
        admin = self._admin()
        return admin.describe_consumer_groups([group])[group].result(60).coordinator.id

    def _admin(self):
        """Return a new client: an old one may keep querying the broker that is cut off."""
        return AdminClient({"bootstrap.servers": self.sound_servers, "log_level": 0})


@pytest.fixture
def splittable_kafka(tmp_path):
    settings = IMPATIENT | {
        "offsets.topic.num.partitions": "3",
        "transaction.state.log.num.partitions": "3",
        "broker.session.timeout.ms": "9000",  # Kafka's default
    }
    with ExitStack() as stack:
        link = stack.enter_context(_ControllerLink())
        brokers = stack.enter_context(kafka_with_one_controller(link.port, tmp_path, settings))
        yield _Cluster(brokers.bootstrap_servers, link)


def _coordinator(name):
    """Return the node that coordinates a group or transactional id, by Java's `hashCode`."""
    unsigned = reduce(lambda h, char: (31 * h + ord(char)) % 2**32, name, 0)
    return min(unsigned, 2**32 - unsigned) % 3 + 1  # the absolute value of the signed integer


class _Journal(SqliteStage):
    """A journal for which the broker to be cut off has the given roles."""

    def __init__(self, cluster, folder, role, publisher):
        def node(duty):
            return _CUT_OFF if duty in _ROLES[role] else 1

        app = next(
            app
            for app in (f"{role}-{publisher}-{n}" for n in count())
            if _coordinator(f"{app}--orders--relay") == node("group")
            and _coordinator(f"{app}--orders--0") == node("transactions")
        )
        (folder := folder / app).mkdir()
        super().__init__(folder, cluster.servers, app)
        self.configure(kafka={"publisher": publisher}, relay={"session_timeout_ms": 6_000})
        cluster.create(f"{app}.red", TAG_TOPIC_CONFIG, node("tag"))
        for name in ("cursors", "parked"):
            cluster.create(f"{app}--orders--{name}", COMPACTED_TOPIC_CONFIG, node("state"))
        self.servers = cluster.sound_servers  # for the test's own consumers
        self.written = 0

    def write(self):
        self.written += 1
        self.add("e", self.written)


def _wait_for_all(cluster, journals):
    """Wait until a ``read_committed`` consumer gets each journal's last event; print the times."""
    began_s = time.monotonic()
    waiting = {f"{one.app}.red": f"e/{one.written}".encode() for one in journals}
    properties = {"bootstrap.servers": cluster.sound_servers, "group.id": "unused", "log_level": 0}
    with closing(Consumer(properties | {"enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0) for topic in waiting])

        def arrived():
            for message in consumer.consume(10_000, 0.1):
                topic = message.topic()
                if topic in waiting and ("ce_id", waiting[topic]) in (message.headers() or ()):
                    print(f"{topic}: {time.monotonic() - began_s:.1f} s")
                    del waiting[topic]
            return not waiting

        wait_until(arrived, 120, "the last event of each journal")


def test_publishing_resumes_while_the_broker_is_still_cut_off(splittable_kafka, tmp_path):
    """Also for a standby whose leader dies, and for a relay that starts only then."""
    cluster, cases = splittable_kafka, product(_ROLES, ("bulk", "librdkafka"))
    journals = [_Journal(cluster, tmp_path, *case) for case in cases]
    journals.append(handed_over := _Journal(cluster, tmp_path, "coordinator", "auto"))
    latecomer = _Journal(cluster, tmp_path, "everything", "auto")

    def leaders_have_moved():
        for journal in journals:
            journal.write()
        return _CUT_OFF not in cluster.leaders()

    with ExitStack() as stack:
        relays = [stack.enter_context(Relay(journal.bridge)) for journal in journals]
        assert not leaders_have_moved()
        _wait_for_all(cluster, journals)
        standby = stack.enter_context(Relay(replace(handed_over.bridge, log=tmp_path / "standby")))
        wait_until(lambda: "has read the shard's cursor" in standby.printed(), 60, "the standby")
        for group in (f"{journal.app}--orders--relay" for journal in journals):
            assert cluster.coordinator(group) == _coordinator(group)
        cluster.link.cut()
        wait_until(leaders_have_moved, 60, "the leaders move")
        relays.pop().kill()
        relays.append(standby)
        relays.append(stack.enter_context(Relay(latecomer.bridge)))
        journals.append(latecomer)
        assert leaders_have_moved()
        _wait_for_all(cluster, journals)
        for journal, relay in zip(journals, relays, strict=True):
            relay.check_alive()
            assert journal.published() == [("red", f"e/{n + 1}") for n in range(journal.written)]
