"""Check that the brokers support exactly-once delivery."""

import re
from collections.abc import Iterator, Mapping

from bridge.errors import SetupError
from bridge.kafka.acl.errors import AclError
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import TRANSACTION_TIMEOUT_MS
from bridge.ops.check.result import CheckResult

__all__ = ["ABOUT", "broker_problems", "check_brokers"]

ABOUT = "kafka"

_VERIFICATION = "transaction.partition.verification.enable"
_PROTOCOL_VERSION = "inter.broker.protocol.version"
_UNKNOWN_HINT = "make sure that the cluster is Kafka 3.6 or later, or gives the same guarantees"
_MAX_TIMEOUT = "transaction.max.timeout.ms"


def check_brokers(topics: KafkaTopics) -> Iterator[CheckResult]:
    """Check the version and transaction settings of every broker.

    Raises:
        BridgeError: no broker can be reached, or they refuse the connection.
    """
    topics.existing()  # first, so that a missing ACL is not confused with a missing broker
    try:
        brokers = topics.broker_settings()
    except AclError as e:
        what = "ACL DescribeConfigs on the cluster is missing: the brokers' version is not known"
        yield CheckResult(
            "warning", ABOUT, what, "grant it; `bridge acls` prints all ACLs", code=e.code
        )
        return
    except SetupError as e:  # a managed cluster may refuse the request
        yield CheckResult(
            "warning", ABOUT, f"the brokers hide their settings: {e.what}", _UNKNOWN_HINT
        )
        return
    problems = [p for broker, found in brokers.items() for p in broker_problems(broker, found)]
    yield from problems
    if not problems:
        yield CheckResult("ok", ABOUT, f"{len(brokers)} brokers, transactions as required")


def broker_problems(broker: str, settings: Mapping[str, str]) -> Iterator[CheckResult]:
    """Yield the problems of one broker.

    Kafka does not report its version. But `transaction.partition.verification.enable` came with
    3.6, whose brokers verify that a partition is part of the transaction before they accept its
    records. A managed broker may hide the setting, so its absence alone proves nothing.
    """
    verification = settings.get(_VERIFICATION)
    version = re.match(r"(\d+)\.(\d+)", settings.get(_PROTOCOL_VERSION, ""))
    if verification is None and version and (int(version[1]), int(version[2])) < (3, 6):
        what = f"broker {broker} has {_PROTOCOL_VERSION}={version[0]}: it is older than Kafka 3.6"
        yield CheckResult("error", ABOUT, what, "upgrade it: late records could hang a transaction")
    elif verification is None:
        what = f"broker {broker} does not show {_VERIFICATION}: its version is not known"
        yield CheckResult("warning", ABOUT, what, _UNKNOWN_HINT)
    elif verification != "true":
        what = f"broker {broker} has {_VERIFICATION}={verification}"
        yield CheckResult(
            "error", ABOUT, what, "set it to true: late records could hang a transaction"
        )
    longest = settings.get(_MAX_TIMEOUT)
    if longest is not None and int(longest) < TRANSACTION_TIMEOUT_MS:
        what = f"broker {broker} has {_MAX_TIMEOUT}={longest}, {TRANSACTION_TIMEOUT_MS} is needed"
        yield CheckResult("error", ABOUT, what, "raise it")
