"""Which topic names may be configured: legal, readable back, never internal, never shared."""

import re
from collections.abc import Iterator, Mapping
from itertools import combinations
from typing import TYPE_CHECKING, Final

from bridge.config.section import Breach

if TYPE_CHECKING:
    from bridge.config.models import Config, Topics

__all__ = [
    "ALL_IS_MAPPED",
    "journal_problems",
    "map_problems",
    "name_problems",
    "template_problems",
]

TOPIC_LENGTH_MAX: Final = 249
# What is left of a topic name must hold the digest that stands for an over-long tag.
TEMPLATE_LENGTH_MAX: Final = 150
ALL_IS_MAPPED: Final = "is also a topic of topics.map: rows of that tag would be there twice"

_PLACEHOLDERS: Final = ("{app}", "{journal}", "{tag}")
_PLACEHOLDER: Final = re.compile(r"\{[^{}]*\}")
_LEGAL: Final = re.compile(r"[A-Za-z0-9._-]*")


def template_problems(template: str) -> Iterator[Breach]:
    """Yield what is wrong with a name template, whatever app and journals are."""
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


def map_problems(mapping: Mapping[str, str]) -> Iterator[Breach]:
    """Yield what is wrong with tag → topic name, whatever the app is."""
    if "" in mapping:
        yield (), "holds an empty tag; tags are never empty"
    for tag, topic in mapping.items():
        yield from (((tag,), what) for _, what in name_problems(topic))


def name_problems(topic: str) -> Iterator[Breach]:
    """Yield what is wrong with the name of one topic."""
    if topic in ("", ".", "..") or not _LEGAL.fullmatch(topic):
        yield (), "is no topic name: letters A-Z a-z, digits, '.', '_' and '-', not '.' or '..'"
    if len(topic) > TOPIC_LENGTH_MAX:
        yield (), f"is longer than {TOPIC_LENGTH_MAX} characters"
    if topic.startswith("__"):
        yield (), "may not begin with '__', which marks the brokers' own topics"


def journal_problems(config: "Config") -> Iterator[Breach]:
    """Yield what is wrong with the topics of all journals, by the key that sets each name."""
    found = [
        ((*_section(config, journal, path[0]), *path), what)
        for journal in config.journals
        for path, what in _own_problems(config.topics_of(journal), config.app, journal)
    ]
    for one, other in combinations(config.journals, 2):
        found += [
            ((*max((_section(config, j, key) for j in (other, one)), key=len), key), what)
            for key, what in _pair_problems(config, one, other)
        ]
    yield from dict.fromkeys(found)


def _section(config: "Config", journal: str, key: object) -> tuple[str, ...]:
    own = config.journals[journal].topics
    return ("journals", journal, "topics") if own and key in own.model_fields_set else ("topics",)


def _own_problems(topics: "Topics", app: str, journal: str) -> Iterator[Breach]:
    yield from _internal_problems(topics, app)
    size = sum(map(len, _around_tag(topics.name, app, journal)))
    if size > TEMPLATE_LENGTH_MAX:
        yield ("name",), f"gives {size} characters without the tag, more than {TEMPLATE_LENGTH_MAX}"
    if topics.all is not None and topics.all in topics.map.values():
        yield ("all",), ALL_IS_MAPPED


def _pair_problems(config: "Config", one: str, other: str) -> Iterator[tuple[str, str]]:
    """Yield (key, problem) where two journals would write to one topic."""
    first, second = config.topics_of(one), config.topics_of(other)
    merging = (
        "with several journals it would merge them into one topic: "
        "set it under journals.NAME.topics, with other names for each"
    )
    named = {*first.map.values(), first.all} - {None}
    if named & set(second.map.values()):
        yield "map", merging
    if second.all in named:
        yield "all", merging
    a, b = _around_tag(first.name, config.app, one), _around_tag(second.name, config.app, other)
    if a == b:
        yield (
            "name",
            "must hold {journal}, because there are several journals; or give each new journal "
            "its own under journals.NAME.topics.name",
        )
    # The narrower of two templates owns the names that both match: see `TopicNames.taken_by`.
    elif _can_meet(a, b) and (first.name == second.name or not (_within(a, b) or _within(b, a))):
        yield (
            "name",
            f"journals {one} and {other} could meet in one topic: "
            'set {journal} off with "." or "_"',
        )


def _within(narrow: tuple[str, str], wide: tuple[str, str]) -> bool:
    return narrow[0].startswith(wide[0]) and narrow[1].endswith(wide[1])


def _internal_problems(topics: "Topics", app: str) -> Iterator[Breach]:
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


def _can_meet(one: tuple[str, str], other: tuple[str, str]) -> bool:
    """True when some tag of one journal gives the same name as some tag of the other."""
    prefixes = one[0].startswith(other[0]) or other[0].startswith(one[0])
    suffixes = one[1].endswith(other[1]) or other[1].endswith(one[1])
    return prefixes and suffixes
