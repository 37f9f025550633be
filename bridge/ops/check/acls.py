"""Check that the principal has the ACLs that `bridge acls` prints."""

from collections.abc import Collection, Iterator

from bridge.config import Config
from bridge.errors import ConfigError
from bridge.kafka.acl.probe import denied_acls
from bridge.kafka.acl.required import Acl, Resource, required_acls
from bridge.kafka.factory import kafka_settings, topic_names
from bridge.ops.check.result import CheckResult

__all__ = ["check_acls"]

_HINT = "grant it; `bridge acls` prints all ACLs"
_SAMPLE = "acl-test"
"""Placeholder for a tag or projection whose name is not known yet."""


def check_acls(
    config: Config, journal: str, tag_topics: Collection[str], existing: Collection[str]
) -> Iterator[CheckResult]:
    """Yield an error for each ACL that the relay lacks, and a warning for those it can run without.

    Args:
        tag_topics: the topics of the tags found in the journal.
        existing: the topics that the principal can see.
    """
    about = f"journal {journal}"
    tests = dict(_tests(config, journal, tag_topics, existing))
    try:
        denied = denied_acls(kafka_settings(config), tests, f"{config.app}--{journal}--0")
    except ConfigError as e:
        yield CheckResult("warning", about, f"ACLs were not tested: {e.what}", e.hint)
        return
    for acl in denied:
        optional = tests[acl]
        what = optional or f"ACL {acl.operation} on {acl.resource} is missing"
        yield CheckResult("warning" if optional else "error", about, what, _HINT, code="kafka-acl")
    if not denied:
        yield CheckResult("ok", about, "the relay and projections have all the ACLs they need")


def _tests(
    config: Config, journal: str, tag_topics: Collection[str], existing: Collection[str]
) -> Iterator[tuple[Acl, str | None]]:
    """Yield each ACL to probe with its warning text, or with None if the relay requires it."""
    names = topic_names(config, journal)
    for acl in required_acls(config, [journal], ["relay", "projections"]):
        resource, operation = acl
        missing = f"ACL {operation} on {resource} is missing"
        if resource.type == "cluster":
            continue  # covered by the broker check
        if resource.type == "transactionalId":
            for shard in range(config.relay.shards):
                yield Acl(Resource(resource.type, f"{resource.name}{shard}"), operation), None
        elif resource.type == "group" and resource.prefixed:
            sample = Resource("group", resource.name + _SAMPLE)
            yield Acl(sample, operation), f"{missing}: projections need it"
        elif resource.prefixed or resource.name == "*":
            prefix = resource.name.removesuffix("*")
            used = {*tag_topics, *filter(names.may_be_tag_topic, existing)}
            for name in sorted(name for name in used if name.startswith(prefix)):
                if operation != "Create" or name not in existing:
                    yield Acl(Resource("topic", name), operation), None
            sample = Resource("topic", prefix + _SAMPLE)
            yield Acl(sample, operation), f"{missing}: the topic of a new tag needs it"
        elif operation == "Alter":
            yield acl, f"{missing}: `bridge cursors reshard` needs it"
        elif operation != "Create" or resource.name not in existing:
            yield acl, None
