"""The librdkafka properties that the guarantees depend on, merged with the user's own."""

import logging
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar

from confluent_kafka.admin import AdminClient

from bridge.config.security import MSK_IAM, KafkaSecurity
from bridge.kafka.client.oauth_tokens import msk_tokens

__all__ = ["READER_GROUP", "KafkaSettings"]

TRANSACTION_TIMEOUT_MS = 15_000
"""The broker aborts a dead producer's transaction after this time; it checks every 10 s."""

METADATA_PROPAGATION_MS = 5_000
"""How long a topic just created may be unknown to a broker before producing to it fails."""

BATCH_SHARE = 0.8
"""Share of ``max.message.bytes`` that a batch may fill: framing and headers need the rest."""

LINGER_MS = 50
"""Sends a large transaction in fewer requests. A commit is not delayed: it flushes first."""

HEARTBEAT_MS = 100

POLL_INTERVAL_MS = 60_000
"""A relay that does not poll its group for this long loses its shards."""

READER_GROUP = "bridge-unused"
"""librdkafka requires a group id. Readers never join this group, and commit no offsets."""

_QUEUE_KBYTES = 2_000_000
_HUGE = 1_000_000_000

_listed_brokers: dict[str, list[str]] = {}
"""For each value of `bootstrap_servers`, the further brokers that the cluster has listed last."""


@dataclass(frozen=True, slots=True)
class KafkaSettings:
    """Kafka connection settings, and the properties for each kind of client.

    Attributes:
        bootstrap_servers: ``host:port``, several separated by commas.
        properties: the user's librdkafka properties; the configuration rejects safety-critical
            ones.
        admin_class: the client for requests about topics; the demo's cluster needs its own.
    """

    bootstrap_servers: str
    properties: Mapping[str, str]
    admin_class: ClassVar[type[AdminClient]] = AdminClient

    @property
    def security(self) -> KafkaSecurity:
        """The protocol and the login that the properties select."""
        return KafkaSecurity(self.properties)

    @property
    def addresses(self) -> list[str]:
        """The bootstrap servers as ``host:port``, without librdkafka's ``PROTOCOL://``."""
        servers = (
            server.strip().rpartition("://")[2] for server in self.bootstrap_servers.split(",")
        )
        return [server if re.search(r":\d+$", server) else f"{server}:9092" for server in servers]

    @property
    def known_addresses(self) -> list[str]:
        """The bootstrap servers, and the brokers that `remember` has added."""
        return self.addresses + _listed_brokers.get(self.bootstrap_servers, [])

    def remember(self, brokers: Iterable[str]) -> None:
        """Let this process's new clients start from these too, as a bootstrap server may retire."""
        _listed_brokers[self.bootstrap_servers] = sorted(set(brokers) - set(self.addresses))

    def client(self) -> dict[str, Any]:
        """Return the properties common to all clients."""
        servers = [self.bootstrap_servers, *_listed_brokers.get(self.bootstrap_servers, [])]
        return {
            "client.id": "bridge",
            "log_level": 4,
            **self._login(),
            "bootstrap.servers": ",".join(servers),
            "logger": logging.getLogger("bridge.kafka"),
            # Otherwise a metadata request would recreate a deleted topic with default settings.
            "allow.auto.create.topics": False,
            "reconnect.backoff.ms": 50,
            "reconnect.backoff.max.ms": 1_000,
        }

    def _login(self) -> Mapping[str, Any]:
        """Return the user's properties, with Amazon MSK IAM as librdkafka understands it."""
        security = self.security
        if security.mechanism != MSK_IAM:
            return self.properties
        tokens = msk_tokens(self.bootstrap_servers)
        return {**security.properties, "sasl.mechanism": "OAUTHBEARER", "oauth_cb": tokens}

    def administrator(self) -> dict[str, Any]:
        """Return the properties of an admin client."""
        return {
            **self.client(),
            # With sparse connections, a request to an offline broker makes two librdkafka threads
            # spin, which takes the CPU from local brokers that should take over.
            "enable.sparse.connections": False,
        }

    def producer(self, transactional_id: str, batch_bytes: int) -> dict[str, Any]:
        """Return the properties of a transactional producer with batches below `batch_bytes`."""
        return {
            # Transactions are bounded elsewhere; a queue smaller than a record would never accept
            # it.
            "queue.buffering.max.kbytes": _QUEUE_KBYTES,
            **self.client(),
            "transactional.id": transactional_id,
            "transaction.timeout.ms": TRANSACTION_TIMEOUT_MS,
            "enable.idempotence": True,
            "acks": "all",
            "linger.ms": LINGER_MS,
            "batch.size": int(batch_bytes * BATCH_SHARE),
            "batch.num.messages": 100_000,
            "message.max.bytes": _HUGE,  # sizes are checked earlier, against each topic's limit
            "topic.metadata.propagation.max.ms": METADATA_PROPAGATION_MS,
            "retry.backoff.ms": 1,
            "retry.backoff.max.ms": 10,
        }

    def plain_producer(self, timeout_ms: int) -> dict[str, Any]:
        """Return the properties of an idempotent producer with a delivery time-out."""
        return {
            **self.client(),
            "enable.idempotence": True,
            "acks": "all",
            "linger.ms": 0,
            "delivery.timeout.ms": timeout_ms,
        }

    def group_member(self, group: str, owner: str, session_timeout_ms: int) -> dict[str, Any]:
        """Return the properties of a member of the relay group."""
        return {
            **self.client(),
            "client.id": owner,  # identifies the member to other relays
            "group.id": group,
            # The KIP-848 protocol hands over shards more slowly.
            "group.protocol": "classic",
            "partition.assignment.strategy": "cooperative-sticky",
            "session.timeout.ms": session_timeout_ms,
            # A standby learns of a rebalance from the response to its heartbeat.
            "heartbeat.interval.ms": min(HEARTBEAT_MS, session_timeout_ms // 4),
            "max.poll.interval.ms": max(session_timeout_ms, POLL_INTERVAL_MS),
            "enable.auto.commit": False,
            "auto.offset.reset": "latest",
        }

    def reader(self) -> dict[str, Any]:
        """Return the properties of a ``read_committed`` consumer that joins no group."""
        return {
            **self.client(),
            "group.id": READER_GROUP,
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
            "enable.auto.offset.store": False,
            "auto.offset.reset": "error",
            "enable.partition.eof": True,
            "check.crcs": True,
            # Partition EOF is reported only after this time, and a takeover waits for several.
            "fetch.wait.max.ms": 5,
        }
