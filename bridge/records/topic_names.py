"""Map tags to topic names that are unique, valid in Kafka, and never an internal topic's.

Every byte of the tag's UTF-8 that Kafka does not allow becomes ``--hh``. A ``-`` is kept only where
it cannot be mistaken for the start of an escape, so that a name decodes unambiguously.
"""

import hashlib
import re
from collections.abc import Sequence
from fnmatch import fnmatchcase
from functools import lru_cache

from bridge.core.model.partitioners import KeyHash, java_hash

__all__ = ["TopicNames", "collision_key", "escape_tag", "matches_any"]

MAX_NAME_LENGTH = 249
"""Longest topic name a broker accepts, in characters."""

_LEGAL = frozenset(b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-")
_BROKERS_OWN = frozenset({"__consumer_offsets", "__transaction_state", "__share_group_state"})
_MAX_CACHED = 10_000  # the number of distinct tags is unbounded
_MAX_CACHED_LENGTH = 2_000
_DASH = ord("-")
_HASH_MARK = "--x"  # not the start of an escape, because x is not a hexadecimal digit


def escape_tag(tag: str) -> str:
    """Escape `tag` for use in a topic name. The mapping is injective and preserves case."""
    if tag in ("", ".", ".."):  # the only names that are invalid despite valid characters
        return "--" + "".join("2e" for _ in tag)
    raw = tag.encode("utf-8", "surrogatepass")
    last = len(raw) - 1
    return "".join(
        chr(byte)
        if byte in _LEGAL and (byte != _DASH or _plain_dash(raw, i, last))
        else f"--{byte:02x}"
        for i, byte in enumerate(raw)
    )


def _unescaped(text: str) -> str:
    if text == escape_tag(".."):
        return ".."
    raw = re.sub(rb"--([0-9a-f]{2})", lambda found: bytes([int(found[1], 16)]), text.encode())
    return raw.decode(errors="replace")


def _plain_dash(raw: bytes, i: int, last: int) -> bool:
    """Return whether a dash is between two valid non-dash bytes, so it cannot join an escape."""
    inside = 0 < i < last
    return inside and all(b in _LEGAL and b != _DASH for b in (raw[i - 1], raw[i + 1]))


def collision_key(name: str) -> str:
    """Return the form in which brokers compare names: their metrics equate ``.`` and ``_``."""
    return name.replace(".", "_")


def matches_any(name: str, globs: Sequence[str]) -> bool:
    """Return whether a tag or a topic's name matches one of the globs."""
    return any(fnmatchcase(name, glob) for glob in globs)


class TopicNames:
    """Maps a journal's tags to topics.

    Args:
        template: a topic name with ``{tag}``, and optionally ``{app}`` and ``{journal}``.
        include: globs of the tags that get a topic.
        exclude: globs of the tags that do not; overrides `include`.
        mapping: explicit topic names by tag; overrides the template.
        mapped_only: a row with a relayed tag that `mapping` lacks must not be sent.
        everything: the topic that gets every row (``topics.all``), if any.
        others: the app's other journals, whose topic names may overlap with this one's.
        key_hash: picks a key's partition in each of these topics.
        may_hold_foreign_records: a poller has written to them.
        compacted: globs of the names of the compacted topics.
    """

    def __init__(
        self,
        *,
        app: str,
        journal: str,
        template: str,
        include: tuple[str, ...] = ("*",),
        exclude: tuple[str, ...] = (),
        mapping: dict[str, str] | None = None,
        mapped_only: bool = False,
        everything: str | None = None,
        others: Sequence[TopicNames] = (),
        key_hash: KeyHash = java_hash,
        may_hold_foreign_records: bool = False,
        compacted: Sequence[str] = (),
    ) -> None:
        self.compacted = compacted
        self.may_hold_foreign_records = may_hold_foreign_records
        self.key_hash = key_hash
        self._others = others
        self.app, self.journal = app, journal
        self._before, _, self._after = (
            template.replace("{app}", app).replace("{journal}", journal).partition("{tag}")
        )
        self._include, self._exclude = include, exclude
        self._mapping = dict(mapping or {})
        self._mapped_only = mapped_only
        self._everything = everything
        self._cached = lru_cache(_MAX_CACHED)(self._resolve)

    @property
    def matches_any_topic(self) -> bool:
        """Whether the template is the bare tag, so that a topic's name says nothing."""
        return not (self._before or self._after)

    @property
    def is_known_by_use_alone(self) -> bool:
        """Whether neither a topic's name nor its records show that it is this journal's."""
        return self.may_hold_foreign_records and self.matches_any_topic

    def is_compacted(self, topic: str) -> bool:
        """Return whether the configuration lets Kafka compact this tag topic."""
        return matches_any(topic, self.compacted)

    def of_tags(self, tags: tuple[str, ...]) -> tuple[str, ...]:
        """Return the distinct topics of these tags in tag order, followed by ``topics.all``."""
        cacheable = sum(map(len, tags)) <= _MAX_CACHED_LENGTH
        return self._cached(tags) if cacheable else self._resolve(tags)

    def routes(self, tags: tuple[str, ...]) -> bool:
        """Return whether a row with these tags has any topic."""
        return self._everything is not None or any(self.of_tag(tag) for tag in tags)

    def of_tag(self, tag: str) -> str | None:
        """Return the topic of a tag, or None if the tag is not relayed."""
        if not matches_any(tag, self._include) or matches_any(tag, self._exclude):
            return None
        return self._mapping.get(tag) or self._from_template(tag)

    def unmapped(self, tags: tuple[str, ...]) -> str | None:
        """Return a tag whose topic is unknown, because only the mapping may name it."""
        if not self._mapped_only:
            return None
        return next((tag for tag in tags if tag not in self._mapping and self.of_tag(tag)), None)

    def has_own_topic(self, tag: str) -> bool:
        """Return whether no event with only other tags goes to a topic of this tag."""
        topic = self.of_tag(tag)
        if topic is None or self._everything is not None:
            return self._everything is None
        by_template = _unescaped(topic.removeprefix(self._before).removesuffix(self._after))
        others = {by_template, *(t for t, name in self._mapping.items() if name == topic)} - {tag}
        return all(self.of_tag(other) != topic for other in others)

    def tag_of(self, topic: str) -> str | None:
        """Return the tag of a topic; None for ``topics.all`` and for a hashed name."""
        mapped = [tag for tag, name in self._mapping.items() if name == topic]
        escaped = topic.removeprefix(self._before).removesuffix(self._after)
        tag = mapped[0] if mapped else _unescaped(escaped)
        return tag if self.of_tag(tag) == topic else None

    def unescaped(self, topic: str) -> str:
        """Return the name that a topic would have if its tag were not escaped."""
        tag = None if topic in self._mapping.values() else self.tag_of(topic)
        return topic if tag is None else self._before + tag + self._after

    def may_be_tag_topic(self, name: str) -> bool:
        """Return whether this journal's relay could write to a topic of this name."""
        if name in _BROKERS_OWN:
            return False
        return self._specificity(name) >= 0 and self.other_owner(name) is None

    def routes_to(self, name: str) -> bool:
        """Return whether some tag maps to this topic, judging by its name."""
        if not self.may_be_tag_topic(name):
            return False
        unknown_tag = name == self._everything or _HASH_MARK in name
        return unknown_tag or name in self._mapping.values() or self.tag_of(name) is not None

    def other_owner(self, name: str) -> str | None:
        """Return the other journal whose configuration matches the name more specifically."""
        own = self._specificity(name)
        return next(
            (other.journal for other in self._others if other._specificity(name) > own), None
        )

    def _specificity(self, name: str) -> int:
        """Count the characters of a name that the configuration fixes; -1 if it does not match."""
        if name in self._mapping.values() or name == self._everything:
            return MAX_NAME_LENGTH + 1
        fixed = len(self._before) + len(self._after)
        matches = name.startswith(self._before) and name.endswith(self._after)
        return fixed if matches and len(name) >= fixed else -1

    def _resolve(self, tags: tuple[str, ...]) -> tuple[str, ...]:
        names = {name: None for tag in tags if (name := self.of_tag(tag)) is not None}
        if self._everything is not None:
            names[self._everything] = None
        return tuple(names)

    def _from_template(self, tag: str) -> str:
        name = self._before + escape_tag(tag) + self._after
        if len(name) <= MAX_NAME_LENGTH:
            return name
        digest = hashlib.sha256(tag.encode("utf-8", "surrogatepass")).hexdigest()[:40]
        kept = MAX_NAME_LENGTH - len(self._before) - len(self._after) - len(_HASH_MARK) - 40
        return self._before + escape_tag(tag)[:kept] + _HASH_MARK + digest + self._after
