"""The `topics` section. Names must be legal, decodable, not internal, and unique to a journal."""

import re
from collections.abc import Iterator, Mapping
from itertools import combinations
from typing import Annotated, Final, Self

from pydantic import Field, field_validator, model_validator

from bridge.config.section import Section, Violation, refuse
from bridge.config.values import OneOrMany, ReplicationFactor, SettingValue, WholeNumber
from bridge.core.model.partitioners import Partitioner

__all__ = ["TopicRouting", "Topics", "shared_topic_violations"]

TOPIC_LENGTH_MAX: Final = 249
# The rest of a topic name must have room for the digest that replaces an over-long tag.
TEMPLATE_LENGTH_MAX: Final = 150
_ALL_IS_MAPPED: Final = (
    "is also a topic of topics.map: events with that tag would be duplicated in it"
)

_PLACEHOLDERS: Final = ("{app}", "{journal}", "{tag}")
_PLACEHOLDER: Final = re.compile(r"\{[^{}]*\}")
_SETTING: Final = re.compile(r"[a-z][a-z0-9_.-]*")
_LEGAL: Final = re.compile(r"[A-Za-z0-9._-]*")
Texts = Annotated[tuple[str, ...], Field(strict=False), OneOrMany]


class TopicRouting(Section):
    """Maps a journal's tags to topics.

    Attributes:
        name: a template with ``{tag}``, and optionally ``{app}`` and ``{journal}``.
        include: globs of the tags to relay.
        exclude: globs of the tags to skip. It overrides `include`.
        map: tag → topic name. It overrides `name`.
        mapped_only: park a row whose tag `map` lacks, in place of using `name`.
        all: a topic that receives every event, or None.
        partitioner: the hash that picks a key's partition.
    """

    name: str = "{app}.{tag}"
    include: Texts = ("*",)
    exclude: Texts = ()
    map: Mapping[str, str] = {}
    mapped_only: bool = False
    all: str | None = None
    partitioner: Partitioner = "murmur2"

    @field_validator("name")
    @classmethod
    def _template_is_legal(cls, template: str) -> str:
        refuse(_template_problems(template))
        return template

    @field_validator("map")
    @classmethod
    def _mapped_names_are_legal(cls, mapping: Mapping[str, str]) -> Mapping[str, str]:
        refuse(_map_problems(mapping))
        return mapping

    @field_validator("all")
    @classmethod
    def _complete_topic_is_legal(cls, topic: str | None) -> str | None:
        if topic is not None:
            refuse(_name_problems(topic))
        return topic

    @model_validator(mode="after")
    def _complete_topic_is_its_own(self) -> Self:
        if self.all is not None and self.all in self.map.values():
            refuse([(("all",), _ALL_IS_MAPPED)])
        return self


class Topics(TopicRouting):
    """Topic routing, and the settings for new topics.

    Attributes:
        partitions: the partition count of new topics.
        replication_factor: the replication factor of new topics. -1 is three, or fewer on a smaller
            cluster, or the brokers' default if that is higher.
        max_topics: how many tag topics the relay may create.
        config: Kafka settings of new topics, such as ``retention.ms``.
        create: whether relays create missing topics.
        compacted: globs of the names of the topics that keep only each key's last record.
    """

    partitions: Annotated[WholeNumber, Field(ge=1, le=10_000)] = 6
    replication_factor: ReplicationFactor = -1
    max_topics: Annotated[WholeNumber, Field(ge=1, le=100_000)] = 500
    config: Mapping[str, SettingValue] = {}
    create: bool = True
    compacted: Texts = ()

    @field_validator("config")
    @classmethod
    def _settings_are_harmless(cls, settings: Mapping[str, str]) -> Mapping[str, str]:
        refuse(_setting_problems(settings))
        return settings


def _setting_problems(settings: Mapping[str, str]) -> Iterator[Violation]:
    for name, value in settings.items():
        if not _SETTING.fullmatch(name):
            yield (name,), "is not the name of a topic setting, such as retention.ms"
        elif name == "cleanup.policy" and value != "delete":
            yield (name,), "must be delete: name the topics for compaction in topics.compacted"
        elif name in ("partitions", "replication.factor"):
            yield (name,), f"is not a topic setting: use topics.{name.replace('.', '_')}"


def _template_problems(template: str) -> Iterator[Violation]:
    """Yield the problems of a name template that do not depend on app or journal."""
    found = _PLACEHOLDER.findall(template)
    for unknown in sorted(set(found) - set(_PLACEHOLDERS)):
        yield (), f"unknown placeholder {unknown}; known are {', '.join(_PLACEHOLDERS)}"
    if found.count("{tag}") != 1:
        yield (), "must hold {tag} exactly once"
    literals = _PLACEHOLDER.split(template)
    if not all(_LEGAL.fullmatch(part) for part in literals):
        yield (), "may hold only letters A-Z a-z, digits, '.', '_' and '-' besides placeholders"
    if any("--" in part for part in literals):
        yield (), "may not hold '--', which marks internal topics and escapes"
    if template.startswith("__"):
        yield (), "may not begin with '__', which marks the brokers' own topics"


def _map_problems(mapping: Mapping[str, str]) -> Iterator[Violation]:
    """Yield the problems of `topics.map` that do not depend on the app."""
    if "" in mapping:
        yield (), "holds an empty tag; tags are never empty"
    for tag, topic in mapping.items():
        yield from (((tag,), what) for _, what in _name_problems(topic))


def _name_problems(topic: str) -> Iterator[Violation]:
    """Yield the problems of one topic name."""
    if topic in ("", ".", "..") or not _LEGAL.fullmatch(topic):
        yield (), "is not a topic name: letters A-Z a-z, digits, '.', '_' and '-', not '.' or '..'"
    if len(topic) > TOPIC_LENGTH_MAX:
        yield (), f"is longer than {TOPIC_LENGTH_MAX} characters"
    if topic.startswith("__"):
        yield (), "may not begin with '__', which marks the brokers' own topics"


def shared_topic_violations(
    app: str, default: Topics, overrides: Mapping[str, TopicRouting | None]
) -> Iterator[Violation]:
    """Yield the problems of all journals' topic names, each under the key that sets the name."""

    def section(journal: str, key: object) -> tuple[str, ...]:
        own = overrides[journal]
        overridden = own and key in own.model_fields_set
        return ("journals", journal, "topics") if overridden else ("topics",)

    topics = {journal: default.overridden_by(own) for journal, own in overrides.items()}
    found = [
        ((*section(journal, path[0]), *path), what)
        for journal in topics
        for path, what in _own_problems(topics[journal], app, journal)
    ]
    for first, other in combinations(topics, 2):
        found += [
            ((*max((section(j, key) for j in (other, first)), key=len), key), what)
            for key, what in _pair_problems(app, topics, first, other)
        ]
    yield from dict.fromkeys(found)


def _own_problems(topics: Topics, app: str, journal: str) -> Iterator[Violation]:
    yield from _internal_problems(topics, app)
    size = sum(map(len, _around_tag(topics.name, app, journal)))
    if size > TEMPLATE_LENGTH_MAX:
        yield ("name",), f"gives {size} characters without the tag, more than {TEMPLATE_LENGTH_MAX}"
    if topics.all is not None and topics.all in topics.map.values():
        yield ("all",), _ALL_IS_MAPPED


def _pair_problems(
    app: str, topics: Mapping[str, Topics], name: str, other: str
) -> Iterator[tuple[str, str]]:
    """Yield (key, problem) where two journals would write to one topic."""
    first, second = topics[name], topics[other]
    merging = (
        "with several journals it would merge them into one topic: "
        "set it under journals.NAME.topics, with other names for each"
    )
    named = {*first.map.values(), first.all} - {None}
    if named & set(second.map.values()):
        yield "map", merging
    if second.all in named:
        yield "all", merging
    a, b = _around_tag(first.name, app, name), _around_tag(second.name, app, other)
    if a == b:
        yield (
            "name",
            "must hold {journal}, because there are several journals; or give each new journal "
            "its own under journals.NAME.topics.name",
        )
    # The narrower of two templates owns the names that both match: see `TopicNames.other_owner`.
    elif _can_collide(a, b) and (first.name == second.name or not (_within(a, b) or _within(b, a))):
        yield (
            "name",
            f"journals {name} and {other} could share a topic: "
            'separate {journal} from {tag} with "." or "_"',
        )


def _within(narrow: tuple[str, str], wide: tuple[str, str]) -> bool:
    return narrow[0].startswith(wide[0]) and narrow[1].endswith(wide[1])


def _internal_problems(topics: Topics, app: str) -> Iterator[Violation]:
    internal = f"may not begin with {app}--, which marks internal topics"
    for tag, topic in topics.map.items():
        if topic.startswith(f"{app}--"):
            yield ("map", tag), internal
    if topics.all is not None and topics.all.startswith(f"{app}--"):
        yield ("all",), internal


def _around_tag(template: str, app: str, journal: str) -> tuple[str, str]:
    before, _, after = (
        template.replace("{app}", app).replace("{journal}", journal).partition("{tag}")
    )
    return before, after


def _can_collide(first: tuple[str, str], other: tuple[str, str]) -> bool:
    """Check whether two templates can produce the same topic name."""
    prefixes = first[0].startswith(other[0]) or other[0].startswith(first[0])
    suffixes = first[1].endswith(other[1]) or other[1].endswith(first[1])
    return prefixes and suffixes
