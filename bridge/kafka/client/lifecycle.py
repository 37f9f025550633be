"""The lifecycle of librdkafka clients: creation, background calls and destruction."""

import gc
import logging
import os
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future, wait
from typing import Any

from confluent_kafka import KafkaException

from bridge.errors import ConfigError
from bridge.kafka.client.oauth_tokens import with_shared_token

__all__ = ["collect_garbage", "create_client", "free_clients", "has_live_clients", "in_background"]


_FREE_LIMIT_S = 2.0

# A client cannot be referenced weakly. Its logger can, and is released after its threads end.
_loggers_of_live_clients: weakref.WeakSet[logging.LoggerAdapter[Any]] = weakref.WeakSet()
_collecting = threading.Lock()

_SPARE_CLIENTS = 16
"""How many clients may accumulate between two collections. A failed call leaves its client in a
reference cycle, with its threads and sockets, and an idle process rarely collects garbage."""

_collect_at = _SPARE_CLIENTS


def create_client[T](
    client: Callable[[dict[str, Any]], T], properties: dict[str, Any], *, shares_token: bool = True
) -> T:
    """Create a producer, consumer or admin client.

    Each has a length and is falsy while its queue is empty, so compare it with None.

    Args:
        shares_token: False makes the client request an OIDC token of its own.

    Raises:
        ConfigError: it refuses a property.
        BridgeError: no token for its login can be obtained.
    """
    if shares_token:
        properties = with_shared_token(properties)
    if "oauth_cb" in properties:
        # Fetch the token now: inside the client, a failure would cost 10 s and lose its cause.
        properties["oauth_cb"](None)
    if len(_loggers_of_live_clients) >= _collect_at and not _collecting.locked():
        in_background(collect_garbage)
    logger = logging.LoggerAdapter(properties["logger"])
    try:
        created = client({**properties, "logger": logger})
    except KafkaException as e:
        raise _refusal(e.args[0].str(), properties) from e
    _loggers_of_live_clients.add(logger)
    return created


def _refusal(reason: str, properties: dict[str, Any]) -> ConfigError:
    for name, path in properties.items():
        # OpenSSL only reports "BIO lib".
        if name.endswith(".location") and name in reason and not os.access(path, os.R_OK):
            hint = "check the path, the mount and the file's permissions"
            return ConfigError(f"kafka.properties.{name} names no readable file", hint)
    what = f"Kafka: the client refuses its properties: {reason}"
    return ConfigError(what, "correct kafka.properties")


def in_background[T](call: Callable[[], T]) -> Future[T]:
    """Run a blocking call on a daemon thread, so that the caller can stop waiting for it."""
    future: Future[T] = Future()
    pending = [call]

    def run() -> None:
        # Neither the thread nor a traceback may keep the call's client alive.
        try:
            result = pending.pop()()
        except Exception as e:  # noqa: BLE001 - raised again by the future
            future.set_exception(e.with_traceback(None))
        else:
            future.set_result(result)

    threading.Thread(target=run, name="bridge-kafka", daemon=True).start()
    return future


def has_live_clients() -> bool:
    """Return whether any client's threads may be running.

    A process must not exit normally then: OpenSSL's exit handler frees its state under these
    threads, and one that is in a handshake crashes with SIGSEGV.
    """
    return _collecting.locked() or bool(_loggers_of_live_clients)


def free_clients() -> None:
    """Destroy the clients that only garbage refers to, before the process exits."""
    if has_live_clients():
        gc.unfreeze()
        # A client may be stuck in a DNS lookup.
        wait([in_background(collect_garbage)], _FREE_LIMIT_S)


def collect_garbage() -> None:
    """Run a full collection. It may destroy clients, which can block."""
    global _collect_at  # noqa: PLW0603
    with _collecting:  # the collector clears weak references before it destroys a client
        gc.collect()
        _collect_at = len(_loggers_of_live_clients) + _SPARE_CLIENTS
