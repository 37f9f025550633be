"""PostgreSQL and Kafka that pods can reach, and a namespace under Pod Security `restricted`."""

import os

import pytest

from tests.cluster.namespace import Namespace
from tests.services.kafka import NodePorts, kafka_properties, local_kafka
from tests.services.postgres import find_postgres_binaries, local_postgres
from tests.services.processes import scratch_folder

POD_KAFKA_PORT = 9092


@pytest.fixture(scope="session")
def node_ip():
    # Never fall back to the cluster in the user's own kubeconfig.
    if "CLUSTER_STATE" not in os.environ:
        pytest.fail("these tests run inside the test cluster: use `make test-cluster`")
    return os.environ["NODE_IP"]


@pytest.fixture(scope="session")
def postgres(node_ip):
    """A server that trusts the test and demands a password from pods."""
    folder = scratch_folder("hba", owner="postgres")
    rules = f"host all all 127.0.0.1/32 trust\nhost all all {node_ip}/24 scram-sha-256\n"
    (folder / "pg_hba.conf").write_text(rules)
    settings = {"listen_addresses": f"127.0.0.1,{node_ip}", "hba_file": f"{folder}/pg_hba.conf"}
    with local_postgres(find_postgres_binaries(), settings) as server:
        yield server


@pytest.fixture(scope="session")
def kafka(node_ip):
    """A broker with a second listener for pods."""
    ports = [NodePorts()]
    usual, listener = kafka_properties(1, ports), f"PODS://{node_ip}:{POD_KAFKA_PORT}"
    added = {
        "listeners": listener,
        "advertised.listeners": listener,
        "listener.security.protocol.map": "PODS:PLAINTEXT",
    }
    settings = {key: f"{usual[key]},{value}" for key, value in added.items()}
    with local_kafka(1, settings | {"broker.session.timeout.ms": "120000"}, ports) as broker:
        yield broker


@pytest.fixture
def pod_brokers(node_ip, kafka):  # noqa: ARG001
    return f"{node_ip}:{POD_KAFKA_PORT}"


@pytest.fixture
def namespace(node_ip, app):  # noqa: ARG001
    created = Namespace(app)
    yield created
    print(created.diagnosis())  # pytest shows it if the test has failed
