"""Finds brokers that are cut off from the controller, but still respond to clients.

Such a broker goes on naming itself leader and coordinator. A client that has learned that from it
gets no error, and never asks another broker. The other brokers no longer list it, so a client that
starts from them never meets it.
"""

import logging
import random
from collections.abc import Collection, Mapping
from functools import partial
from typing import NamedTuple

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, ClusterMetadata

from bridge.errors import BridgeError
from bridge.kafka.client.lifecycle import create_client, in_background
from bridge.kafka.client.settings import KafkaSettings

__all__ = ["BrokerSurvey", "ClusterView", "current_view"]

_RESPONSE_S = 3.0
"""How long a broker may take to connect and respond. A silent one delays each survey by this."""

_SILENT = logging.Logger("bridge.kafka.survey", logging.CRITICAL + 1)


class ClusterView(NamedTuple):
    """Brokers by their advertised ``host:port``.

    Attributes:
        sound: those that the cluster lists.
        cut_off: those that respond, although it does not list them.
    """

    sound: frozenset[str]
    cut_off: frozenset[str]


def current_view(lists: Mapping[str, frozenset[str]]) -> ClusterView:
    """Decide from the brokers that each responding broker lists; at least one has responded.

    A broker that is cut off does not list those that joined later, so the broker that most others
    list is believed. A tie is broken at random, so that a retry does not repeat a wrong choice.
    """

    def listings(broker: str) -> tuple[int, float]:
        return sum(broker in listed for listed in lists.values()), random.random()

    sound = lists[max(lists, key=listings)]
    return ClusterView(sound, frozenset(lists) - sound)


class BrokerSurvey:
    """Compares what the brokers say about each other; raises no Kafka error.

    Args:
        topic: any topic that the client may describe; it keeps the responses small.
    """

    def __init__(self, settings: KafkaSettings, topic: str) -> None:
        self._settings = settings
        self._topic = topic
        self._admin: AdminClient | None = None
        self._cluster_id: str | None = None
        self._known: dict[int, str] = {}
        self._cut_off = frozenset[str]()

    def learn_brokers(self) -> None:
        """Note the brokers while they are listed, over a connection that stays open."""
        admin, self._admin = self._admin, None
        try:
            if admin is None:
                admin = self._client(",".join(self._settings.known_addresses))
            if listed := self._note(admin.list_topics(self._topic, _RESPONSE_S)):
                self._settings.remember(listed - self._cut_off)
        except KafkaException, BridgeError:
            return
        self._admin = admin

    def view(self) -> ClusterView | None:
        """Query each broker with a new client; None if none responds, or there is only one."""
        seeds = self._settings.addresses
        if len(self._known) == len(seeds) == 1:
            return None
        responses = self._ask({*seeds, *self._known.values()})
        responses |= self._ask(set(self._known.values()) - responses.keys())
        # A bootstrap address may be an alias or a load balancer.
        lists = {
            address: listed
            for address in self._known.values()
            if (listed := responses.get(address))
        }
        if not lists:
            return None
        view = current_view(lists)
        self._cut_off = view.cut_off
        self._settings.remember(view.sound)
        return view

    def _ask(self, addresses: Collection[str]) -> dict[str, frozenset[str]]:
        """Return the brokers that each address lists; none if it does not respond."""
        requests = {
            address: in_background(partial(self._metadata, address)) for address in addresses
        }
        return {address: self._note(request.result()) for address, request in requests.items()}

    def _metadata(self, address: str) -> ClusterMetadata | None:
        try:
            return self._client(address).list_topics(self._topic, _RESPONSE_S)
        except KafkaException, BridgeError:
            return None

    def _client(self, servers: str) -> AdminClient:
        own = {"bootstrap.servers": servers, "logger": _SILENT, "log_level": 0}
        return create_client(self._settings.admin_class, self._settings.client() | own)

    def _note(self, cluster: ClusterMetadata | None) -> frozenset[str]:
        """Remember and return the addresses in a response."""
        if cluster is None:
            return frozenset()
        self._cluster_id = self._cluster_id or cluster.cluster_id
        if cluster.cluster_id != self._cluster_id:  # another cluster has got a former address
            return frozenset()
        listed = {
            node: _address(broker.host, broker.port) for node, broker in cluster.brokers.items()
        }
        self._known = self._known | listed  # an abandoned survey may be reading it
        return frozenset(listed.values())


def _address(host: str | None, port: int) -> str:
    return f"[{host}]:{port}" if host and ":" in host else f"{host}:{port}"
