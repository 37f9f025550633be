"""The ACLs that relays, commands and projections need on a cluster that denies by default.

Describe is listed only where it stands alone: Read, Write and Alter imply it.
"""

from collections.abc import Collection, Iterator
from typing import Literal, NamedTuple, get_args

from bridge.config import Config
from bridge.errors import ConfigError
from bridge.kafka.admin.topics import (
    cursor_topic_name,
    dead_letter_topic_name,
    heads_topic_name,
    parked_topic_name,
)
from bridge.kafka.client.settings import READER_GROUP
from bridge.kafka.consume.membership import relay_group_name
from bridge.kafka.factory import literal_tags, topic_names

__all__ = [
    "ROLES",
    "Acl",
    "Resource",
    "Role",
    "internal_topics",
    "limited_to",
    "projection_group_name",
    "replay_transactional_id",
    "required_acls",
    "tag_topics",
]

Role = Literal["relay", "commands", "projections"]
ROLES: tuple[Role, ...] = get_args(Role)

Operation = Literal["Alter", "Create", "Describe", "DescribeConfigs", "Read", "Write"]


class Resource(NamedTuple):
    """A Kafka resource, or all whose names begin with `name`; types are spelled as by Strimzi."""

    type: Literal["cluster", "group", "topic", "transactionalId"]
    name: str
    prefixed: bool = False

    def __str__(self) -> str:
        kind = "transactional id" if self.type == "transactionalId" else self.type
        return f"{kind} {self.name}{'*' if self.prefixed else ''}"


class Acl(NamedTuple):
    """Permission for one operation."""

    resource: Resource
    operation: Operation


_CLUSTER = Resource("cluster", "kafka-cluster")
_ANY_TOPIC = Resource("topic", "*")


def required_acls(
    config: Config, journals: Collection[str], roles: Collection[Role], replay_to: str | None = None
) -> list[Acl]:
    """Return the sorted ACLs of one principal that has these roles for these journals."""
    needs = {"relay": _relay, "commands": _commands, "projections": _projections}
    found = {acl for journal in journals for role in roles for acl in needs[role](config, journal)}
    if replay_to is not None:
        found.update(acl for journal in journals for acl in _replay(config, journal, replay_to))
    # librdkafka looks up the coordinator of a reader's group, though it never joins.
    found.add(Acl(Resource("group", READER_GROUP), "Describe"))
    implied = {Acl(acl.resource, "Describe") for acl in found if acl.operation == "Read"}
    return sorted(found - implied)


def limited_to(acls: Collection[Acl], topics: Collection[str]) -> list[Acl]:
    """Return sorted ACLs that name these topics in place of all topics of the cluster.

    Raises:
        ConfigError: some are for all topics, and no topic is given.
    """
    for_any = {acl for acl in acls if acl.resource == _ANY_TOPIC}
    if for_any and not topics:
        raise ConfigError(
            "topics.name has no prefix, so the ACLs would cover all topics of the cluster",
            "name each topic that the events go to with `--topic NAME`; `--topic '*'` grants all",
        )
    named = {Acl(Resource("topic", name), acl.operation) for acl in for_any for name in topics}
    return sorted((set(acls) - for_any) | named)


def projection_group_name(app: str, projection: str) -> str:
    """Return the name of a projection's consumer group."""
    return f"{app}--projection--{projection}"


def replay_transactional_id(app: str, journal: str, topic: str) -> str:
    """Return the id by which replays to one topic fence each other."""
    return f"{app}--{journal}--replay--{topic}"


def internal_topics(config: Config, journal: str) -> list[Resource]:
    """Return the internal topics of a journal's relay."""
    names = [cursor_topic_name, parked_topic_name, dead_letter_topic_name]
    if not config.journals[journal].capabilities.has_commit_order:
        names.append(heads_topic_name)
    return [Resource("topic", name(config.app, journal)) for name in names]


def tag_topics(config: Config, journal: str) -> list[Resource]:
    """Return patterns that cover every topic to which a journal's events may go."""
    topics, names = config.topics_of(journal), topic_names(config, journal)
    literal = literal_tags(config, journal)
    known = names.of_tags(literal)
    has_wildcard = len(literal) < len(topics.include) + len(topics.map)
    if topics.mapped_only or not has_wildcard:
        return [Resource("topic", name) for name in known]
    template = topics.name.replace("{app}", config.app).replace("{journal}", journal)
    if not (prefix := template.partition("{tag}")[0]):
        return [_ANY_TOPIC, *(Resource("topic", name) for name in known)]
    others = (Resource("topic", name) for name in known if not name.startswith(prefix))
    return [Resource("topic", prefix, prefixed=True), *others]


def _relay(config: Config, journal: str) -> Iterator[Acl]:
    app = config.app
    for topic in (*internal_topics(config, journal), *tag_topics(config, journal)):
        if config.topics.create:
            yield Acl(topic, "Create")
        yield from (Acl(topic, "DescribeConfigs"), Acl(topic, "Read"), Acl(topic, "Write"))
    yield Acl(Resource("transactionalId", f"{app}--{journal}--", prefixed=True), "Write")
    yield Acl(Resource("group", relay_group_name(app, journal)), "Read")
    yield Acl(_CLUSTER, "DescribeConfigs")  # `check --connect`
    for name in (cursor_topic_name, parked_topic_name):
        yield Acl(Resource("topic", name(app, journal)), "Alter")  # `cursors reshard`


def _commands(config: Config, journal: str) -> Iterator[Acl]:
    for topic in (*internal_topics(config, journal), *tag_topics(config, journal)):
        yield from (Acl(topic, "DescribeConfigs"), Acl(topic, "Read"))
    yield Acl(Resource("topic", parked_topic_name(config.app, journal)), "Write")  # `dlq`
    yield Acl(Resource("group", relay_group_name(config.app, journal)), "Describe")


def _replay(config: Config, journal: str, name: str) -> Iterator[Acl]:
    topic, id_ = Resource("topic", name), replay_transactional_id(config.app, journal, name)
    if config.topics.create:
        yield Acl(topic, "Create")
    yield from (Acl(topic, "DescribeConfigs"), Acl(topic, "Read"), Acl(topic, "Write"))
    yield Acl(Resource("transactionalId", id_), "Write")


def _projections(config: Config, journal: str) -> Iterator[Acl]:
    cursors = Resource("topic", cursor_topic_name(config.app, journal))  # for the switch offsets
    parked = Resource("topic", parked_topic_name(config.app, journal))  # for a cut-over's note
    yield from (Acl(topic, "Read") for topic in (*tag_topics(config, journal), cursors, parked))
    yield Acl(Resource("group", projection_group_name(config.app, ""), prefixed=True), "Read")
