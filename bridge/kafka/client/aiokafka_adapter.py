"""Makes aiokafka match the librdkafka clients: the same properties, and the same errors."""

import asyncio
from collections.abc import Coroutine, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any

from aiokafka import AIOKafkaConsumer
from aiokafka.abc import AbstractTokenProvider
from aiokafka.consumer.fetcher import FetchResult
from aiokafka.errors import (
    GroupAuthorizationFailedError,
    KafkaConnectionError,
    KafkaError,
    TopicAuthorizationFailedError,
)
from aiokafka.record.control_record import ABORT_MARKER, ControlRecord

from bridge.config.security import MSK_IAM, KafkaSecurity
from bridge.errors import BridgeError, ConfigError, UnavailableError
from bridge.kafka.acl.errors import AclError
from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, POLL_S, BrokerWait
from bridge.kafka.client.diagnosis import diagnose
from bridge.kafka.client.errors import outage
from bridge.kafka.client.lifecycle import in_background
from bridge.kafka.client.listeners import certificate_error
from bridge.kafka.client.oauth_tokens import (
    OIDC_PROPERTIES,
    TokenSource,
    msk_tokens,
    oidc_tokens,
    sasl_extensions,
)
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.client.tls import TLS_PROPERTIES, tls_context

__all__ = [
    "SUPPORTED_PROPERTIES",
    "MarkerTolerantConsumer",
    "client_options",
    "connect",
    "translated_errors",
]

_RENAMED = {
    "client.id": "client_id",
    "sasl.kerberos.service.name": "sasl_kerberos_service_name",
    "sasl.mechanism": "sasl_mechanism",
    "sasl.password": "sasl_plain_password",
    "sasl.username": "sasl_plain_username",
}
SUPPORTED_PROPERTIES = frozenset({*_RENAMED, *OIDC_PROPERTIES, *TLS_PROPERTIES})
"""The properties that aiokafka's connections honour."""

_TOLERATED = frozenset({"ssl.providers"})
"""It is usually set for an old keystore, which `cryptography` reads without it."""


def client_options(properties: Mapping[str, str], bootstrap_servers: str = "") -> dict[str, Any]:
    """Translate the properties about identity and security; the others do not apply to aiokafka.

    The result suits a connection, a client and a consumer alike.

    Raises:
        ConfigError: a property has no counterpart, or a certificate or key cannot be used.
    """
    security = KafkaSecurity(properties)
    given = security.properties
    others = given.keys() - SUPPORTED_PROPERTIES - _TOLERATED
    if unsupported := sorted(name for name in others if name.startswith(("ssl.", "sasl."))):
        raise ConfigError(
            f"kafka.properties: projections do not support {', '.join(unsupported)}",
            "remove them; projections support TLS certificates and keystores, SASL PLAIN, SCRAM "
            "and GSSAPI, OIDC with client credentials, and AWS_MSK_IAM",
        )
    options: dict[str, Any] = {"client_id": "bridge", "security_protocol": security.protocol}
    options |= {option: given[name] for name, option in _RENAMED.items() if name in given}
    if security.uses_tls:
        options["ssl_context"] = tls_context(security)
    if security.mechanism is not None:
        options["sasl_mechanism"] = security.mechanism
    if security.mechanism in ("OAUTHBEARER", MSK_IAM):
        msk = security.mechanism == MSK_IAM
        tokens = msk_tokens(bootstrap_servers) if msk else oidc_tokens(security, bootstrap_servers)
        options["sasl_mechanism"] = "OAUTHBEARER"
        options["sasl_oauth_token_provider"] = _TokenProvider(tokens, sasl_extensions(security))
    return options


class _TokenProvider(AbstractTokenProvider):  # type: ignore[misc]
    def __init__(self, tokens: TokenSource, extensions: dict[str, str]) -> None:
        self._tokens = tokens
        self._extensions = extensions

    async def token(self) -> str:
        try:
            return (await asyncio.shield(asyncio.wrap_future(in_background(self._tokens)))).value
        except BridgeError as e:
            # aiokafka reconnects after its own errors; any other ends its background tasks.
            raise KafkaConnectionError(e.what) from e

    def extensions(self) -> dict[str, str]:
        return self._extensions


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


class MarkerTolerantConsumer(AIOKafkaConsumer):  # type: ignore[misc]
    """Reads past a transaction marker that compaction has emptied. Subscribe it after `start`.

    The log cleaner keeps a producer's last batch without its record (KAFKA-7467). Java's consumer
    skips it. aiokafka raises an error at that offset, for ever, and offers no hook. Only this
    consumer's own objects are changed, because the application may use aiokafka too.
    """

    async def start(self) -> None:
        await super().start()
        self._fetcher._records = _FetchedByPartition()


class _FetchedByPartition(dict[Any, Any]):
    """The fetcher's buffer, through which each response passes before its batches are read."""

    def __setitem__(self, partition: Any, fetched: Any) -> None:
        if isinstance(fetched, FetchResult):  # or an error
            fetched._partition_records._contains_abort_marker = _is_abort_marker
        super().__setitem__(partition, fetched)


def _is_abort_marker(batch: Any) -> bool:
    marker = next(batch, None)
    return marker is not None and ControlRecord.parse(marker.key) == ABORT_MARKER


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
