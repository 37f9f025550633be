"""Learn the value and the headers of a poller's records."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from bridge.adopt.discover.guessing import Guess, Guesses
from bridge.adopt.discover.tables import text_at
from bridge.adopt.learning.documents import as_text, members_of, parsed
from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.maps import map_guess
from bridge.adopt.learning.sources import (
    ABSENT,
    ENOUGH_RECORDS,
    MAJORITY,
    SourceFinder,
    can_be_named,
    proved,
)
from bridge.adopt.learning.times import SENDING_MS, time_forms, time_ns
from bridge.core.plurals import count_of
from bridge.kafka.canonical_content import canonical_json
from bridge.layouts import Layout
from bridge.layouts.references import written
from bridge.records.formats.exact_json import JsonNumber, json_text
from bridge.records.formats.shape_parts import EVENT_ID, EVENT_TIME
from bridge.records.formats.shaped import MERGED, MemberPath

__all__ = ["ContentLearner"]

_UUID: Final = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_EVENT_ID_NAME: Final = re.compile("(x|ce)?(event|message|msg|envelope)?(id|uuid)")
_MS_NS: Final = 10**6
_MIN_MADE_UP: Final = 2
_MIN_ENTITIES: Final = 2


class ContentLearner:
    """Explains each member and header by a source, a map, a constant, or a made-up value.

    Attributes:
        unexplained: the members that none of these explains.
    """

    def __init__(self, evidence: Evidence, layout: Layout) -> None:
        self._evidence = evidence
        self._pairs = evidence.pairs
        self._layout = layout
        self._finder = SourceFinder(evidence, layout)
        self._documents = [parsed(pair.record.value) for pair in self._pairs]
        self._payloads = [parsed(text_at(pair.row, layout.payload)) for pair in self._pairs]
        self._unseen_types = evidence.unseen_values(layout.event_type)
        self._may_merge = not self._embeds_payload()
        self.unexplained: list[str] = []

    def whole_value(self) -> Guess | None:
        """Return `columns.payload` if one column or path is the whole value."""
        wanted = list(map(canonical_json, self._documents))
        inner = self._finder.equal_sources(0, self._documents[0])
        hits = {}
        for source in dict.fromkeys([self._layout.payload, *inner]):
            texts = (canonical_json(parsed(text_at(pair.row, source))) for pair in self._pairs)
            hits[source] = sum(text == value for text, value in zip(texts, wanted, strict=True))
        best = max(hits, key=hits.__getitem__)
        if hits[best] == len(wanted):
            return proved(best, len(wanted))
        if hits[best] >= MAJORITY * len(wanted):
            return Guess(best, f"in only {hits[best]} of {len(wanted)} records", unsure=True)
        return None

    def members(self) -> Guesses:
        """Return `records.value`; nothing unless the values are JSON objects."""
        if not all(isinstance(document, dict) for document in self._documents):
            return {}
        return dict(self._members_below((), self._documents))

    def header(self, name: str) -> Guess | None:
        """Return one of `records.headers`; None if nothing explains it."""
        found = [as_text(pair.record.headers.get(name)) or None for pair in self._pairs]
        guess = self._source(name, found, is_member=False)
        return guess or self._without_source(name, found, is_member=False)

    def _embeds_payload(self) -> bool:
        """Return whether a member of the first value is the whole payload, maybe as a string."""
        payload = canonical_json(self._payloads[0])
        members = (value for path, value in members_of(self._documents[0]) if path)
        inner = (parsed(value) if type(value) is str else value for value in members)
        return payload in map(canonical_json, inner) and self._payloads[0] != {}

    def _members_below(
        self, parent: MemberPath, objects: Sequence[Mapping[str, Any]]
    ) -> Iterator[tuple[str, Guess]]:
        names = list(dict.fromkeys(name for members in objects for name in members))
        merged = self._merged_names(objects, names) if self._may_merge else []
        if merged:
            self._may_merge = False
        for name in names:
            if merged and name == merged[0]:
                guess = proved({"from": self._layout.payload}, len(objects))
                yield _member_name((*parent, MERGED)), guess
            elif name not in merged:
                found = [members.get(name, ABSENT) for members in objects]
                yield from self._member((*parent, name), found)

    def _merged_names(self, objects: Sequence[Mapping[str, Any]], names: list[str]) -> list[str]:
        """Return the members that come from the payload, if the objects have all of its members."""
        if not all(isinstance(payload, dict) for payload in self._payloads):
            return []
        both = list(zip(objects, self._payloads, strict=True))
        complete = sum(payload.keys() <= members.keys() for members, payload in both)
        if complete < MAJORITY * len(both):
            return []

        def is_copied(name: str) -> bool:
            copies = [
                name in payload and canonical_json(members[name]) == canonical_json(payload[name])
                for members, payload in both
                if name in members
            ]
            return sum(copies) >= MAJORITY * len(copies)

        return list(filter(is_copied, names))

    def _member(self, path: MemberPath, found: Sequence[Any]) -> Iterator[tuple[str, Guess]]:
        name = path[-1]
        if not can_be_named(name) or name == MERGED:
            self.unexplained.append(".".join(path))
        elif guess := self._source(name, found, is_member=True):
            yield _member_name(path), guess
        elif all(isinstance(value, dict) for value in found) and any(found):
            yield from self._members_below(path, found)
        elif guess := self._without_source(name, found, is_member=True):
            yield _member_name(path), guess
        else:
            self.unexplained.append(".".join(path))

    def _source(self, name: str, found: Sequence[Any], *, is_member: bool) -> Guess | None:
        """A column that gives most values may go through a map that renames the others."""
        guess = self._finder.find(name, found, is_member=is_member)
        if guess and guess.unsure and self._finder.has_misses(guess, found, is_member=is_member):
            return map_guess(self._evidence, self._layout, found) or guess
        return guess

    def _without_source(self, name: str, found: Sequence[Any], *, is_member: bool) -> Guess | None:
        present = [value for value in found if value is not None and value is not ABSENT]
        if not present:
            return self._always_null(name, is_member=is_member)
        made_up = self._sending_time(found, is_member=is_member) or _random_id(name, present)
        return (
            made_up
            or map_guess(self._evidence, self._layout, found)
            or self._constant(found, present)
        )

    def _always_null(self, name: str, *, is_member: bool) -> Guess:
        reason = "it has no value in any record"
        if column := self._finder.empty_column(name):
            return Guess({"from": column}, reason, unsure=True)
        keys = {"constant": "null", "as": "json"} if is_member else {"constant": ""}
        return Guess(keys, reason, unsure=True)

    def _sending_time(self, found: Sequence[Any], *, is_member: bool) -> Guess | None:
        zone = self._layout.timezone
        forms = time_forms(found, zone)
        is_bare = isinstance(found[0], JsonNumber | list)
        if not forms or (is_member and is_bare != forms[0]["as"].startswith(("epoch", "array"))):
            return None
        keys = {"from": EVENT_TIME, **forms[0]}
        stamps_ns = ((pair.record.timestamp_ms or 0) * _MS_NS for pair in self._pairs)
        times_ns = (time_ns(value, zone) or 0 for value in found)
        distances_ns = (abs(time - stamp) for time, stamp in zip(times_ns, stamps_ns, strict=True))
        if max(distances_ns) <= SENDING_MS * _MS_NS:
            return Guess(keys, "the poller's time of sending; bridge sends the event's own time")
        if len(set(map(json_text, found))) == 1:  # a constant that only looks like a time
            return None
        return Guess(keys, "no column has this time; bridge sends the event's own", unsure=True)

    def _is_in_an_array(self, text: str) -> bool:
        columns = self._evidence.table.columns
        return any(
            all(text in (as_text(pair.row[name]) or "") for pair in self._pairs)
            for name, facts in columns.items()
            if facts.kind == "array" and name != self._layout.tag_column
        )

    def _constant(self, found: Sequence[Any], present: Sequence[Any]) -> Guess | None:
        text, count = Counter(map(json_text, present)).most_common(1)[0]
        if count < MAJORITY * len(present) or not text.isprintable():
            return None
        # A value that only one entity has may be a customer's data, and stays out of the file.
        entities = {
            pair.record.key or pair.row_number
            for pair, value in zip(self._pairs, found, strict=True)
            if value is not None and value is not ABSENT and json_text(value) == text
        }
        if len(entities) < _MIN_ENTITIES:
            return None
        if self._is_in_an_array(text):  # it only happens to be constant, and has no source
            return None
        keys = _constant_keys(text)
        if count < len(found):
            return Guess(keys, f"in only {count} of {len(found)} records", unsure=True)
        if count < ENOUGH_RECORDS:
            records = count_of(count, "record is", "records are")
            return Guess(keys, f"{records} not enough to show a constant", unsure=True)
        if self._unseen_types:
            reason = "it may depend on the type, and some types have no record"
            return Guess(keys, reason, unsure=True, seen=self._unseen_types)
        return proved(keys, count)


def _random_id(name: str, present: Sequence[Any]) -> Guess | None:
    """Explain a part that differs in each record, and that no column has, as a made-up id."""
    if not all(type(value) is str for value in present) or len(set(present)) < len(present):
        return None
    is_named = bool(_EVENT_ID_NAME.fullmatch(re.sub("[^a-z]", "", name.lower())))
    are_uuids = all(map(_UUID.fullmatch, present))
    if not (is_named or (are_uuids and len(present) >= _MIN_MADE_UP)):
        return None
    keys = {"from": EVENT_ID, "as": "uuid"} if are_uuids else {"from": EVENT_ID}
    if is_named and are_uuids and len(present) >= ENOUGH_RECORDS:
        return Guess(keys, "the poller makes up an id; bridge sends the event's own")
    return Guess(keys, "no column has this id; bridge sends the event's own", unsure=True)


def _constant_keys(text: str) -> dict[str, Any]:
    """Return the keys for a constant in JSON. YAML would change the spelling of other numbers."""
    value = parsed(text)
    if type(value) in (str, bool):
        return {"constant": value}
    if re.fullmatch("-?[1-9][0-9]{0,14}|0", text):
        return {"constant": int(text)}
    return {"constant": text, "as": "json"}


def _member_name(path: MemberPath) -> str:
    return written(path[0], path[1:])
