"""Tests ACLs without side effects.

A broker authorizes a request before it validates the content. So each test is a request that can
have no effect: for partition -1, from an unknown group member, or validate-only. None initializes a
producer, which would fence a running relay. librdkafka cannot send such requests, so they go
through aiokafka, which also shows that projections can connect.
"""

import asyncio
from collections.abc import Collection
from typing import Any

from aiokafka import AIOKafkaClient
from aiokafka.errors import (
    GroupAuthorizationFailedError,
    TopicAuthorizationFailedError,
    TransactionalIdAuthorizationFailed,
)
from aiokafka.protocol.admin import (
    CreatePartitionsRequest,
    CreateTopicsRequest,
    DescribeConfigsRequest,
)
from aiokafka.protocol.coordination import FindCoordinatorRequest
from aiokafka.protocol.fetch import FetchRequest
from aiokafka.protocol.group import HeartbeatRequest
from aiokafka.protocol.transaction import AddPartitionsToTxnRequest

from bridge.kafka.acl.required import Acl
from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S
from bridge.kafka.client.aiokafka_adapter import client_options, connect, translated_errors
from bridge.kafka.client.settings import KafkaSettings

__all__ = ["denied_acls"]

_NONE = -1
"""A partition, producer id, epoch or generation that never exists."""

_TOPIC_RESOURCE = 2
_GROUP_COORDINATOR = 0
_TIMEOUT_MS = int(CALL_TIMEOUT_S * 1000)

_DENIED = {
    "group": GroupAuthorizationFailedError.errno,
    "topic": TopicAuthorizationFailedError.errno,
    "transactionalId": TransactionalIdAuthorizationFailed.errno,
}


def denied_acls(settings: KafkaSettings, acls: Collection[Acl], transactional_id: str) -> list[Acl]:
    """Return the ACLs that Kafka denies. Each must name a topic, group or transactional id.

    Args:
        transactional_id: used to test Write on topics, which therefore needs access to this id.

    Raises:
        BridgeError: the brokers are unreachable.
        ConfigError: aiokafka does not support the connection settings.
    """
    return asyncio.run(_denied(settings, acls, transactional_id))


async def _denied(settings: KafkaSettings, acls: Collection[Acl], transaction: str) -> list[Acl]:
    options = client_options(settings.properties, settings.bootstrap_servers)
    client = AIOKafkaClient(
        bootstrap_servers=settings.addresses, request_timeout_ms=_TIMEOUT_MS, **options
    )
    try:
        await connect(client.bootstrap(), settings)
        node = client.get_random_node()
        with translated_errors("testing ACLs"):
            return [
                acl
                for acl in acls
                if await _error_code(client, node, acl, transaction) == _DENIED[acl.resource.type]
            ]
    finally:
        await client.close()


async def _error_code(client: Any, node: int, acl: Acl, transaction: str) -> Any:
    name = acl.resource.name
    match acl.resource.type, acl.operation:
        case "transactionalId", "Write":
            request = AddPartitionsToTxnRequest(name, _NONE, _NONE, [(name, [_NONE])])
            return (await client.send(node, request)).errors[0][1][0][1]
        case "topic", "Write":
            request = AddPartitionsToTxnRequest(transaction, _NONE, _NONE, [(name, [_NONE])])
            return (await client.send(node, request)).errors[0][1][0][1]
        case "topic", "Read":
            request = FetchRequest(0, 0, 1, 0, [(name, [(_NONE, 0, 1)])])
            return (await client.send(node, request)).topics[0][1][0][1]
        case "topic", "DescribeConfigs":
            request = DescribeConfigsRequest([(_TOPIC_RESOURCE, name, ["cleanup.policy"])])
            return (await client.send(node, request)).resources[0][0]
        case "topic", "Create":
            request = CreateTopicsRequest([(name, 1, 1, [], [])], _TIMEOUT_MS, validate_only=True)
            return (await client.send(node, request)).topic_errors[0][1]
        case "topic", "Alter":
            request = CreatePartitionsRequest([(name, (1, None))], _TIMEOUT_MS, validate_only=True)
            return (await client.send(node, request)).topic_errors[0][1]
        case "group", "Read":
            return (await client.send(node, HeartbeatRequest(name, _NONE, "acl-test"))).error_code
        case "group", "Describe":
            request = FindCoordinatorRequest(name, _GROUP_COORDINATOR)
            return (await client.send(node, request)).error_code
    raise ValueError(f"{acl.operation} on {acl.resource} cannot be tested")
