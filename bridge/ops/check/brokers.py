"""Check that the brokers support exactly-once delivery, and grant the ACLs of `bridge acls`."""

import re
from collections.abc import Collection, Iterator, Mapping

from bridge.admin.check_result import CheckResult
from bridge.admin.context import JournalContext
from bridge.core.plurals import count_of
from bridge.errors import BridgeError, ConfigError, SetupError, UnavailableError
from bridge.kafka.acl.errors import AclError
from bridge.kafka.acl.probe import denied_acls
from bridge.kafka.acl.required import Acl, Resource, required_acls
from bridge.kafka.admin.topics import KafkaTopics, cursor_topic_name
from bridge.kafka.client.settings import TRANSACTION_TIMEOUT_MS
from bridge.kafka.produce.choice import choose_publisher

__all__ = ["ABOUT", "broker_problems", "check_acls", "check_brokers", "check_publisher"]

ABOUT = "kafka"

_VERIFICATION = "transaction.partition.verification.enable"
_PROTOCOL_VERSION = "inter.broker.protocol.version"
_UNKNOWN_HINT = "make sure that the cluster is Kafka 3.6 or later, or gives the same guarantees"
_MAX_TIMEOUT = "transaction.max.timeout.ms"

_BATCH_BYTES = 1_000_000

_HINT = "grant it; `bridge acls` prints all ACLs"
_SAMPLE = "acl-test"
"""Placeholder for a tag or projection whose name is not known yet."""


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
        yield CheckResult("warning", ABOUT, what, _HINT, code=e.code)
        return
    except SetupError as e:  # a managed cluster may refuse the request
        yield CheckResult(
            "warning", ABOUT, f"the brokers hide their settings: {e.what}", _UNKNOWN_HINT
        )
        return
    problems = [p for broker, found in brokers.items() for p in broker_problems(broker, found)]
    yield from problems
    if not problems:
        counted = count_of(len(brokers), "broker")
        yield CheckResult("ok", ABOUT, f"{counted}, transactions as required")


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


def check_publisher(context: JournalContext) -> None:
    """Connect the publisher that the relay will choose, as a standby does: it fences no relay."""
    settings, wanted = context.brokers.settings, context.config.kafka.publisher
    kind, _ = choose_publisher(wanted, settings)
    app = context.config.app
    name, topic = f"{app}--{context.name}--0", cursor_topic_name(app, context.name)
    publisher = kind(settings, name, topic, 0, b"")
    try:
        publisher.warm(_BATCH_BYTES)
    except UnavailableError:  # the relay would try again as well, with the next broker
        publisher.warm(_BATCH_BYTES)


def check_acls(
    context: JournalContext, tag_topics: Collection[str], existing: Collection[str]
) -> Iterator[CheckResult]:
    """Yield an error for each ACL that the relay lacks, and a warning for those it can run without.

    Args:
        tag_topics: the topics of the tags found in the journal.
        existing: the topics that the principal can see.
    """
    about = f"journal {context.name}"
    tests = dict(_tests(context, tag_topics, existing))
    try:
        denied = denied_acls(
            context.brokers.settings, tests, f"{context.config.app}--{context.name}--0"
        )
    except BridgeError as e:
        # The probe uses Python's TLS, which a relay with librdkafka's publisher does without.
        if e.code != "kafka-tls" and not isinstance(e, ConfigError):
            raise
        yield CheckResult("warning", about, f"ACLs were not tested: {e.what}", e.hint)
        return
    for acl in denied:
        optional = tests[acl]
        what = optional or f"ACL {acl.operation} on {acl.resource} is missing"
        yield CheckResult("warning" if optional else "error", about, what, _HINT, code="kafka-acl")
    if not denied:
        yield CheckResult("ok", about, "the relay and projections have all the ACLs they need")


def _tests(
    context: JournalContext, tag_topics: Collection[str], existing: Collection[str]
) -> Iterator[tuple[Acl, str | None]]:
    """Yield each ACL to probe with its warning text, or with None if the relay requires it."""
    names = context.names
    for acl in required_acls(context.config, [context.name], ["relay", "projections"]):
        resource, operation = acl
        missing = f"ACL {operation} on {resource} is missing"
        if resource.type == "cluster":
            continue  # covered by the broker check
        if resource.type == "transactionalId":
            for shard in range(context.config.relay.shards):
                yield Acl(Resource(resource.type, f"{resource.name}{shard}"), operation), None
        elif resource.type == "group" and resource.prefixed:
            sample = Resource("group", resource.name + _SAMPLE)
            yield Acl(sample, operation), f"{missing}: projections need it"
        elif resource.prefixed or resource.name == "*":
            prefix = resource.name.removesuffix("*")
            named = () if names.matches_any_topic else filter(names.may_be_tag_topic, existing)
            used = {*tag_topics, *named}
            for name in sorted(name for name in used if name.startswith(prefix)):
                if operation != "Create" or name not in existing:
                    yield Acl(Resource("topic", name), operation), None
            sample = Resource("topic", prefix + _SAMPLE)
            yield Acl(sample, operation), f"{missing}: the topic of a new tag needs it"
        elif operation == "Alter":
            yield acl, f"{missing}: `bridge cursors reshard` needs it"
        elif operation != "Create" or resource.name not in existing:
            yield acl, None
