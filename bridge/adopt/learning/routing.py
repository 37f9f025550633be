"""Learn where a poller puts a row: its topic, its key and its partition."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from bridge.admin.text import listed
from bridge.adopt.discover.guessing import (
    OPTIONAL_KEY,
    Guess,
    Guesses,
    bookkeeping_columns,
    names_topic,
)
from bridge.adopt.discover.tables import key_text, text_at
from bridge.adopt.learning.documents import as_text
from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.maps import resembles
from bridge.adopt.learning.sources import SourceFinder, can_be_named, proved
from bridge.core.model.partitioners import KEY_HASHES
from bridge.layouts import Layout
from bridge.records.topic_names import escape_tag

__all__ = ["key_columns", "partitioner_guess", "topic_rule"]

_SEPARATORS: Final = "._-"
_MAX_MAP: Final = 100
_UNSEEN: Final = "no record shows the topic of some kinds of rows"


class TopicRule(NamedTuple):
    """The keys that pick a row's topic, in a journal's sections ``columns`` and ``topics``."""

    columns: Guesses
    topics: Guesses


def topic_rule(evidence: Evidence, layout: Layout) -> TopicRule | None:
    """Return the simplest rule that gives each pair its topic; None if no column decides."""
    maps = dict(_topic_maps(evidence, layout))
    is_one_topic = len(evidence.record_counts) == 1
    for source, topics in maps.items():
        template = _template(topics)
        # With one topic, `order` and `order-events` may be a rule or a coincidence.
        if template and (not is_one_topic or (names_topic(source) and template == "{tag}")):
            return _by_template(evidence, source, template)
    if is_one_topic:
        maps = {
            name: maps[name] for name in maps if _may_decide(evidence, layout, name, maps[name])
        }
        if not maps:
            return _one_topic(evidence)
    if not maps:
        return None
    # The coarsest column covers the most rows that have no record yet.
    source = min(maps, key=lambda name: (not names_topic(name), len(maps[name])))
    return _by_map(evidence, source, maps[source])


def _topic_maps(evidence: Evidence, layout: Layout) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield each column whose value decides the topic, with the topic of each value."""
    table, pairs = evidence.table, evidence.pairs
    changing = bookkeeping_columns(table)
    known = [name for name in (layout.tag_column, layout.event_type) if name]
    others = [name for name, facts in table.columns.items() if facts.kind in ("text", "enum")]
    others = [name for name in others if name not in changing and can_be_named(name)]
    keys = {*layout.persistence_id, *(name for name in others if _is_record_key(evidence, name))}
    for source in dict.fromkeys((*known, *others)):
        topics: dict[str | None, Counter[str]] = defaultdict(Counter)
        for pair in pairs:
            topics[text_at(pair.row, source)][pair.record.topic] += 1
        found = {value: min(names) for value, names in topics.items() if value and len(names) == 1}
        # A column with another value in each row, such as an id, decides nothing.
        is_rule = source in known or 2 * len(found) <= len(pairs) or _template(found) == "{tag}"
        # A map of the keys would copy them into the file, and know no later entity.
        is_map_of_keys = source in keys and source not in known and not _template(found)
        has_one_topic_each = len(found) == len(topics)
        if has_one_topic_each and is_rule and not is_map_of_keys and len(topics) <= _MAX_MAP:
            yield source, found


def _is_record_key(evidence: Evidence, column: str) -> bool:
    return all(as_text(pair.record.key) == text_at(pair.row, column) for pair in evidence.pairs)


def _template(topics: Mapping[str, str]) -> str | None:
    """Return `topics.name` if each topic is its value with the same words around it."""
    templates: set[str] | None = None
    for value, topic in topics.items():
        # The value must stand alone between separators: `order` is not in `orders`.
        word = f"(?<![^{_SEPARATORS}]){re.escape(value)}(?![^{_SEPARATORS}])"
        places = re.finditer(word, topic) if escape_tag(value) == value else ()
        own = {f"{topic[: at.start()]}{{tag}}{topic[at.end() :]}" for at in places}
        templates = own if templates is None else templates & own
    return min(templates) if templates else None


def _by_template(evidence: Evidence, source: str, template: str) -> TopicRule:
    records, unseen = len(evidence.pairs), evidence.unseen_values(source)
    name = proved(template, records)
    if unseen and not names_topic(source):
        name = Guess(template, _UNSEEN, unsure=True, seen=unseen)
    return TopicRule({"tags_column": proved(source, records)}, {"name": name})


def _may_decide(evidence: Evidence, layout: Layout, source: str, topics: Mapping[str, str]) -> bool:
    """Return whether another value might go elsewhere, although all records are in one topic."""
    if all(resembles(value, topic) for value, topic in topics.items()) or names_topic(source):
        return True
    if source not in (layout.tag_column, layout.event_type):
        return False
    is_only_kind = source == layout.tag_column and len(topics) == 1
    return is_only_kind or bool(evidence.unseen_values(source))


def _one_topic(evidence: Evidence) -> TopicRule:
    [topic] = evidence.record_counts
    topics = {"name": Guess("{tag}")}
    if escape_tag(topic) != topic:
        topics["map"] = Guess({topic: topic})
    return TopicRule({"tags": proved(topic, len(evidence.pairs))}, topics)


def _by_map(evidence: Evidence, source: str, topics: Mapping[str, str]) -> TopicRule:
    records, unseen = len(evidence.pairs), evidence.unseen_values(source)
    reason = f"a row with another {source} is parked until the map has its topic"
    if len(evidence.record_counts) == 1:
        reason += "; if all rows go to this one, name it as `tags` before the first start"
    section = {
        "map": proved(dict(sorted(topics.items())), records),
        "mapped_only": Guess(True, reason, unsure=bool(unseen), seen=unseen),
    }
    return TopicRule({"tags_column": proved(source, records)}, section)


def key_columns(evidence: Evidence, layout: Layout, before: Guess | None) -> Guesses | None:
    """Return the keys of ``columns`` that give the record's key; None if no column has it."""
    pairs = evidence.pairs
    keyed = [pair for pair in pairs if pair.record.key]
    if not keyed:
        return _key_for_none(evidence, layout, before)
    if layout.binary_key:
        column = layout.persistence_id[-1]
        if all(key_text(pair.row[column]).encode() == pair.record.key for pair in keyed):
            key_format = proved("bytes", len(keyed))
            return {"persistence_id": proved(column, len(keyed)), "key_format": key_format}
    keys = [as_text(pair.record.key) or None for pair in pairs]
    guess = SourceFinder(evidence, layout).find("", keys, is_member=False)
    if guess is None or guess.value.keys() != {"from"}:
        return None
    source = guess.value["from"]
    facts = evidence.table.columns.get(source)
    may_be_null = facts is None or facts.nullable
    return {
        "persistence_id": guess._replace(value=source),
        "key_format": Guess("text" if layout.binary_key else None),
        "optional_key": Guess(True if may_be_null and layout.identity else None, OPTIONAL_KEY),
    }


def _key_for_none(evidence: Evidence, layout: Layout, before: Guess | None) -> Guesses:
    """A key keeps an entity's events in order, but must not publish what the records lack."""
    is_sent_anyway = all(
        (text_at(pair.row, name) or "") in (as_text(pair.record.value) or "")
        for pair in evidence.pairs
        for name in layout.persistence_id
    )
    if is_sent_anyway or layout.identity is None:
        value = before.value if before else list(layout.persistence_id)
        return {"persistence_id": Guess(value, "the poller sends no key, so any will do")}
    reason = f"the poller sends no key; {listed(layout.persistence_id)} would keep an order"
    return {
        "persistence_id": Guess(layout.identity, reason),
        "key_format": Guess("text" if layout.binary_key else None),
        "optional_key": Guess(None),
    }


def partitioner_guess(evidence: Evidence) -> Guess | None:
    """Return `topics.partitioner`; None if the poller's is none of bridge's."""
    records = [pair.record for pair in evidence.pairs if pair.record.key]
    records = [record for record in records if evidence.partitions[record.topic] > 1]
    places = {(record.topic, record.key or b"", record.partition) for record in records}
    if not places:
        return Guess(None)
    fitting = [
        name
        for name, key_hash in KEY_HASHES.items()
        if all(key_hash(key) % evidence.partitions[topic] == at for topic, key, at in places)
    ]
    if len(fitting) > 1:
        return Guess(fitting[0], f"too few keys to rule out {listed(fitting[1:])}", unsure=True)
    if fitting:
        return proved(fitting[0], len(records))
    keys = {(topic, key) for topic, key, _ in places}
    if len(places) > len(keys):
        reason = "the poller has put a key in several partitions, so none can be continued"
        return Guess("murmur2", reason, unsure=True)
    return None
