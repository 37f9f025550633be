"""Translates aiokafka's errors into those that the librdkafka clients raise for the same causes."""

import asyncio
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from aiokafka.errors import GroupAuthorizationFailedError, KafkaError, TopicAuthorizationFailedError

from bridge.errors import BridgeError, UnavailableError
from bridge.kafka.acl.errors import AclError
from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, POLL_S, BrokerWait
from bridge.kafka.client.diagnosis import diagnose
from bridge.kafka.client.errors import outage
from bridge.kafka.client.lifecycle import in_background
from bridge.kafka.client.listeners import certificate_error
from bridge.kafka.client.settings import KafkaSettings

__all__ = ["connect", "translated_errors"]


async def connect(bootstrap: Coroutine[Any, Any, None], settings: KafkaSettings) -> None:
    """Await a client's first connection, within a limit.

    Raises:
        BridgeError: the brokers refuse the connection, or are unavailable.
    """
    doing = f"connecting to {settings.bootstrap_servers}"
    # aiokafka tries the brokers in turn, and a silent one takes its whole time-out of 40 s.
    wait = BrokerWait(CALL_TIMEOUT_S + 40.0 * (len(settings.addresses) - 1), settings)
    task = asyncio.create_task(bootstrap)
    try:
        while not (await asyncio.wait({task}, timeout=POLL_S))[0]:
            if wait.is_over():
                raise outage(f"{doing}: no broker responded in time")
    finally:
        task.cancel()
        await asyncio.wait({task})
        error = None if task.cancelled() else task.exception()
    if isinstance(error, KafkaError):
        # It only says "unable to bootstrap", whatever the cause.
        cause = await asyncio.shield(asyncio.wrap_future(in_background(partial(_cause, settings))))
        if cause is not None and not isinstance(cause, UnavailableError):
            raise cause from error
        raise outage(f"{doing}: {cause.what if cause else error}") from error
    if error is not None:
        raise error


@contextmanager
def translated_errors(doing: str) -> Iterator[None]:
    """Raise aiokafka's errors as those of `bridge.errors`."""
    try:
        yield
    except (TopicAuthorizationFailedError, GroupAuthorizationFailedError) as e:
        raise AclError(f"Kafka: {doing}: {e}") from e
    except KafkaError as e:
        raise outage(f"{doing}: {e}") from e


def _cause(settings: KafkaSettings) -> BridgeError | None:
    cause = diagnose(settings)
    if cause is None and settings.security.uses_tls:  # Python may trust other CAs than librdkafka
        return certificate_error(settings.addresses[0], settings.security)
    return cause
