"""One Kafka broker for all xdist workers of a run: each JVM costs a start and a warm-up.

The controller process owns the broker, so it outlives every worker. It is started when the first
worker asks for its address.
"""

import os
import threading
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from multiprocessing.connection import Client, Listener

from tests.services.downloads import paused_time_out
from tests.services.kafka import KafkaBroker
from tests.services.resolver import resolve_kafka
from tests.services.runners import GivenRunner

__all__ = ["offer_to_workers", "shared_broker"]

_SOCKET_VARIABLE = "BRIDGE_TEST_KAFKA_SOCKET"

_SETTINGS = {
    # It is never killed, so its session must not expire when the machine stalls.
    "broker.session.timeout.ms": "120000",
    # Many tests write records with old timestamps. Retention runs only at the start, or it would
    # delete the records of whichever test is running at that moment.
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "86400000",
}


@contextmanager
def offer_to_workers() -> Iterator[None]:
    """Serve the broker's address to child processes until the block ends."""
    name = os.environ[_SOCKET_VARIABLE] = f"bridge-test-kafka-{uuid.uuid4().hex}"
    with ExitStack() as started:
        listener = Listener(f"\0{name}")  # an abstract socket, which ends with the process
        threading.Thread(target=_serve, args=(listener, started), daemon=True).start()
        yield


def _serve(listener: Listener, started: ExitStack) -> None:
    broker: KafkaBroker | None = None
    while True:
        with listener.accept() as worker:
            try:
                broker = broker or started.enter_context(resolve_kafka().start(1, _SETTINGS))
                worker.send(broker.bootstrap_servers)
            except Exception as error:  # noqa: BLE001 - raised in the worker, by its test
                worker.send(error)


def shared_broker() -> KafkaBroker:
    """Return the controller's broker in a worker; start one in a run without workers."""
    name = os.environ.get(_SOCKET_VARIABLE)
    if name is None:
        return resolve_kafka().start(1, _SETTINGS)
    # The controller may have to download the broker first, within limits of its own.
    with paused_time_out(), Client(f"\0{name}") as controller:
        reply = controller.recv()
    if isinstance(reply, Exception):
        raise reply
    return KafkaBroker(reply, [GivenRunner()])
