"""Check that existing topics will accept and retain the relay's records."""

from collections.abc import Iterator, Mapping

from bridge.admin.check_result import CheckResult, result_of_error
from bridge.core.model.cursor import TopicIdentity
from bridge.core.plurals import count_of
from bridge.errors import OperatorError, SetupError
from bridge.journals.ports.health import Lag
from bridge.kafka.admin.topic_identity import require_same_topic
from bridge.kafka.admin.topic_requirements import require_not_compacted
from bridge.kafka.admin.topic_settings import COMPACTED_TAG_TOPIC_CONFIG
from bridge.records.topic_facts import TopicFacts

__all__ = [
    "check_compacted_topic",
    "check_dead_letter_topic",
    "check_known_topics",
    "check_tag_topic",
]

_DEFAULT_MESSAGE_BYTES = 1_048_588
_DAY_MS = 86_400_000
_FAR_MS = 100 * 365 * _DAY_MS
"""A longer limit counts as unlimited."""


def check_compacted_topic(
    about: str, kind: str, facts: TopicFacts, settings: Mapping[str, str], partitions: int
) -> Iterator[CheckResult]:
    """Check the cleanup policy and partition count of a compacted internal topic.

    Args:
        kind: the content of its records, such as ``cursor`` or ``parked entity``.
    """
    policy = settings.get("cleanup.policy", "unknown")
    if policy != "compact":
        what = f"{kind} topic {facts.name} has cleanup.policy={policy}: each {kind} can be deleted"
        yield CheckResult("error", about, what, "set cleanup.policy=compact, and nothing else")
    if facts.partitions < partitions:
        counted = count_of(facts.partitions, "partition")
        what = f"{kind} topic {facts.name} has {counted}, expected {partitions}"
        hint = "`bridge cursors reshard` changes the number of shards"
        yield CheckResult("error", about, what, hint)
    if policy == "compact" and facts.partitions >= partitions:
        yield CheckResult("ok", about, f"{kind} topic {facts.name}")


def check_dead_letter_topic(about: str, facts: TopicFacts) -> Iterator[CheckResult]:
    """Check a dead-letter topic whose events the journal has too, so that none can be lost."""
    topic, findings = f"dead-letter topic {facts.name}", []
    if facts.cleanup_policy != "delete":
        effect = "it keeps one dead letter per entity"
        what = f"{topic} has cleanup.policy={facts.cleanup_policy}: {effect}"
        findings.append(CheckResult("warning", about, what, "set cleanup.policy=delete"))
    limits = {"retention.ms": facts.retention_ms, "retention.bytes": facts.retention_bytes}
    for name, limit in limits.items():
        if limit >= 0:
            what = f"{topic} has {name}={limit}: `bridge dlq show` may find nothing"
            findings.append(CheckResult("warning", about, what, f"set {name}=-1"))
    yield from findings or [CheckResult("ok", about, topic)]


def check_known_topics(
    about: str, stored: tuple[TopicIdentity, ...], found: Mapping[str, TopicFacts]
) -> Iterator[CheckResult]:
    """Check that the topics named in the cursor were not deleted, recreated or repartitioned."""
    for topic in stored:
        try:
            require_same_topic(topic, found.get(topic.name))
        except OperatorError as e:
            yield result_of_error(about, e)


def check_tag_topic(
    about: str,
    facts: TopicFacts,
    settings: Mapping[str, str],
    waiting: Lag | None,
    now_ms: int,
    *,
    event_times: bool = True,
    compacted: bool = False,
) -> Iterator[CheckResult]:
    """Check the settings of a tag topic, which bridge may not have created.

    Args:
        waiting: the unpublished rows; None if unknown.
        event_times: records carry the event time, which the topic may reject.
        compacted: ``topics.compacted`` names it.
    """
    findings = [*_policy(about, facts, compacted=compacted), *_findings(about, facts, settings)]
    if event_times:
        findings += _times(about, facts, waiting, now_ms)
    elif 0 <= facts.retention_ms < _FAR_MS:
        what = (
            f"topic {facts.name} has retention.ms={facts.retention_ms}: old events will be deleted"
        )
        findings.append(CheckResult("note", about, what, _UNLIMITED["retention.ms"]))
    yield from findings
    if not findings:
        partitions = count_of(facts.partitions, "partition")
        yield CheckResult("ok", about, f"topic {facts.name}, {partitions}")


def _policy(about: str, facts: TopicFacts, *, compacted: bool) -> Iterator[CheckResult]:
    if not compacted:
        try:
            require_not_compacted(facts)
        except SetupError as e:
            yield result_of_error(about, e)
    elif "compact" not in facts.cleanup_policy:
        what = f"topic {facts.name} is in topics.compacted, but Kafka does not compact it"
        settings = ",".join(map("=".join, COMPACTED_TAG_TOPIC_CONFIG.items()))
        hint = f"once all relays and projection workers have that setting, give it {settings}"
        yield CheckResult("warning", about, what, hint)


def _findings(about: str, facts: TopicFacts, settings: Mapping[str, str]) -> Iterator[CheckResult]:
    topic = f"topic {facts.name}"
    if facts.max_message_bytes < _DEFAULT_MESSAGE_BYTES:
        what = f"{topic} has max.message.bytes={facts.max_message_bytes}"
        yield CheckResult("warning", about, what, "a larger event cannot be published")
    if "compact" in facts.cleanup_policy and settings.get("min.compaction.lag.ms") == "0":
        what = f"{topic} may be compacted before the relay has recovered from a broker's crash"
        yield CheckResult("warning", about, what, "set min.compaction.lag.ms=3600000")
    if settings.get("retention.bytes", "-1") != "-1" and facts.cleanup_policy != "compact":
        what = (
            f"{topic} has retention.bytes={settings['retention.bytes']}: old events will be deleted"
        )
        yield CheckResult("note", about, what, _UNLIMITED["retention.ms"])


def _times(
    about: str, facts: TopicFacts, waiting: Lag | None, now_ms: int
) -> Iterator[CheckResult]:
    """Check the topic's timestamp limits against event times."""
    bounds = (waiting.oldest_ms, waiting.newest_ms) if waiting else ()
    refusals = [r for ms in bounds if ms is not None and (r := facts.refusal(ms, now_ms))]
    for refusal in refusals:
        what = f"topic {facts.name}: it would reject an unpublished event, {refusal}"
        yield CheckResult(
            "error", about, what, "raise the topic's limit, or remove records.timestamp"
        )
    if refusals or facts.append_time:
        return
    limits = {
        "retention.ms": facts.retention_ms,
        "message.timestamp.before.max.ms": facts.timestamp_before_max_ms,
        "message.timestamp.after.max.ms": facts.timestamp_after_max_ms,
    }
    for name, limit in limits.items():
        if 0 <= limit < _FAR_MS:
            what = f"topic {facts.name} has {name}={limit}: an event beyond it cannot be published"
            yield CheckResult("warning", about, what, _UNLIMITED[name])


_UNLIMITED = {
    "retention.ms": "set it to -1 if projections rebuild from the topic",
    "message.timestamp.before.max.ms": "set it to its maximum, 9223372036854775807",
    "message.timestamp.after.max.ms": "set it to its maximum, 9223372036854775807",
}
