"""Translates librdkafka's exceptions into outcomes and errors, using `triage`."""

from collections.abc import Iterator
from contextlib import contextmanager

from confluent_kafka import KafkaError, KafkaException

from bridge.core.relay.effects import Failed, Verdict
from bridge.errors import BridgeError, OperatorError, SetupError, UnavailableError
from bridge.kafka.acl.errors import AclError
from bridge.kafka.client.triage import triage

__all__ = ["kafka_errors", "outage", "to_bridge_error", "to_failure"]


def to_failure(exception: KafkaException, doing: str) -> Failed:
    """Return the outcome for the state machine. `doing` names the action, e.g. ``committing``."""
    error = _kafka_error(exception)
    verdict = triage(error.name())
    return Failed(verdict, _bridge_error(error, verdict, doing))


def to_bridge_error(exception: KafkaException, doing: str) -> BridgeError:
    """Return the error of `to_failure`, for callers that raise."""
    return to_failure(exception, doing).error


@contextmanager
def kafka_errors(doing: str) -> Iterator[None]:
    """Raise the block's `KafkaException` as `to_bridge_error` translates it."""
    try:
        yield
    except KafkaException as e:
        raise to_bridge_error(e, doing) from e


def outage(
    what: str, hint: str = "check that the brokers are up and reachable"
) -> UnavailableError:
    """Return the error for brokers that cannot serve a request now."""
    return UnavailableError(f"Kafka: {what}", hint, code="kafka-unavailable")


def _kafka_error(exception: KafkaException) -> KafkaError:
    error = exception.args[0]
    return error if isinstance(error, KafkaError) else KafkaError(KafkaError._FAIL, str(error))


def _bridge_error(error: KafkaError, verdict: Verdict, doing: str) -> BridgeError:
    detail = f"{doing}: {error.str()} ({error.name()})"
    what = f"Kafka: {detail}"
    if error.code() == KafkaError.POLICY_VIOLATION:
        return SetupError(what, "ask the cluster's operator to allow it", code="kafka-policy")
    if error.code() == KafkaError.SASL_AUTHENTICATION_FAILED:
        return SetupError(what, "check the sasl.* properties", code="kafka-login")
    if verdict is Verdict.STOP:
        return SetupError(what, "correct the setting named in the message")
    if verdict is Verdict.FENCED:
        return OperatorError(what, "check whether another relay runs for this journal")
    if "AUTHORIZATION" in error.name():
        return AclError(what)
    if error.code() == KafkaError.INVALID_REPLICATION_FACTOR:  # also while brokers are offline
        hint = "start the missing brokers, or lower topics.replication_factor"
        return UnavailableError(what, hint, code="kafka-replicas")
    return outage(detail)
