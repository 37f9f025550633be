"""Routine work on the brokers loses no event, stops no relay, and raises no alarm."""

import json
import subprocess
from contextlib import closing, suppress

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient

from tests.integration.quotas import limited
from tests.maintenance.site import Site
from tests.maintenance.test_databases import JOURNALS
from tests.services.kafka_jars import kafka_jars
from tests.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


def reassignment(site, cluster):
    """Take every partition from its leader, those of the two coordinators included."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})

    def partitions():
        topics = admin.list_topics(timeout=60).topics
        return {(name, n): one for name in topics for n, one in topics[name].partitions.items()}

    wanted = {tp: sorted({1, 2, 3} - {one.leader}) for tp, one in partitions().items()}
    moves = [{"topic": t, "partition": n, "replicas": nodes} for (t, n), nodes in wanted.items()]
    plan = site.bridge.config.with_name("plan.json")
    plan.write_text(json.dumps({"version": 1, "partitions": moves}))
    tool = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"
    options = ["--bootstrap-server", cluster.bootstrap_servers, "--reassignment-json-file", plan]
    subprocess.run(["java", "-cp", f"{kafka_jars()}/*", tool, "--execute", *options], check=True)
    site.relay.wait(
        lambda: {tp: one.replicas for tp, one in partitions().items()} == wanted, "all have moved"
    )


def quotas(site, cluster):
    """The backlog fits into one transaction, which the quota stretches beyond its time-out."""
    site.stop_writers()
    site.stop_relay()
    site.padding = 20_000
    site.append(60)
    site.padding = 0
    with limited(cluster.bootstrap_servers, "bridge", 100_000):
        site.start_relay()
        for records in range(20, 241, 20):
            site.relay.wait(
                lambda n=records: (site.relay.metric("bridge_records_published_total") or 0) >= n,
                f"{records} records are published",
            )
    assert any(one["event"] == "throttled" and "error" in one for one in site.relay.lines())
    site.start_writers()


def retired_bootstrap_broker(site, cluster):
    """The configuration names other brokers only from the next start on."""
    retired, others = cluster.bootstrap_servers.split(",", 1)
    site.stop_relay()
    site.servers = retired
    site.init()
    site.start_relay()
    site.wait_for_traffic()
    site.lost_broker = retired
    cluster.stop(1)
    site.wait_for_traffic()
    site.servers = others
    site.init()


def _start_group_coordinator(cluster):
    """A new cluster creates it at the first request, which a relay may log as an outage."""
    properties = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "first"}
    with closing(Consumer(properties)) as consumer:

        def responds():
            with suppress(KafkaException):
                return consumer.committed([TopicPartition("__consumer_offsets", 0)], timeout=5)
            return None

        wait_until(responds, 120, "the group coordinator responds")


@pytest.mark.parametrize("journal", ["log-outbox", "trigger-store"])
@pytest.mark.parametrize("operation", [reassignment, quotas, retired_bootstrap_broker])
def test_routine_work_is_quiet(tmp_path, database_url, private_kafka, app, operation, journal):
    cluster = private_kafka(1 if operation is quotas else 3)
    _start_group_coordinator(cluster)
    site = Site(tmp_path, database_url, cluster.bootstrap_servers, app, **JOURNALS[journal])
    with site.stays_quiet():
        operation(site, cluster)
