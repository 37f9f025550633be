"""Tag → topic name: injective, legal for a broker, and never the name of an internal topic.

Legal bytes stay; every other byte of the tag's UTF-8 becomes ``--hh``. A ``-`` stays only where it
cannot be taken for the beginning of an escape, so that a name can be read back in one way only.
"""

import hashlib
import re
from collections.abc import Sequence
from fnmatch import fnmatchcase

__all__ = ["TopicNames", "collision_key", "escape_tag"]

MAX_NAME_LENGTH = 249
"""Longest topic name a broker accepts, in characters."""

_LEGAL = frozenset(b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-")
_MAX_CACHED_LENGTH = 2_000
_DASH = ord("-")
_HASH_MARK = "--x"  # not the beginning of an escape: x is no hexadecimal digit


def escape_tag(tag: str) -> str:
    """Legal form of `tag`; different tags give different forms, case is kept."""
    if tag in ("", ".", ".."):  # nothing else is illegal only as a whole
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
    """True for a dash between two legal bytes that are no dashes: it cannot join an escape."""
    inside = 0 < i < last
    return inside and all(b in _LEGAL and b != _DASH for b in (raw[i - 1], raw[i + 1]))


def collision_key(name: str) -> str:
    """What a broker compares to find colliding names: its metrics cannot tell ``.`` from ``_``."""
    return name.replace(".", "_")


class TopicNames:
    """Which topics a row's tags go to, by template, include, exclude and map.

    Args:
        template: topic name with ``{tag}``, possibly ``{app}`` and ``{journal}``.
        include: globs of tags that get a topic.
        exclude: globs of tags that do not, stronger than `include`.
        mapping: tag → topic name, stronger than the template.
        everything: name of a topic that gets every row, or None.
        others: the names of the app's other journals, which may lie among this one's.

    Attributes:
        app, journal: whose topics they are.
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
        everything: str | None = None,
        others: Sequence["TopicNames"] = (),
    ) -> None:
        self._others = others
        self.app, self.journal = app, journal
        self._before, _, self._after = (
            template.replace("{app}", app).replace("{journal}", journal).partition("{tag}")
        )
        self._include, self._exclude = include, exclude
        self._mapping = dict(mapping or {})
        self._everything = everything
        self._cache: dict[tuple[str, ...], tuple[str, ...]] = {}

    def of_tags(self, tags: tuple[str, ...]) -> tuple[str, ...]:
        """Topics of a row with these tags, each once, in tag order, the complete topic last."""
        names = self._cache.get(tags)
        if names is None:
            if len(self._cache) >= 10_000:  # tags may be without bound; the cache may not
                self._cache.clear()
            names = self._resolve(tags)
            if sum(map(len, tags)) <= _MAX_CACHED_LENGTH:
                self._cache[tags] = names
        return names

    def routes(self, tags: tuple[str, ...]) -> bool:
        """Whether a row with these tags has any topic."""
        return self._everything is not None or any(self.of_tag(tag) for tag in tags)

    def of_tag(self, tag: str) -> str | None:
        """Topic of one tag, None when it is not relayed."""
        if not any(fnmatchcase(tag, glob) for glob in self._include):
            return None
        if any(fnmatchcase(tag, glob) for glob in self._exclude):
            return None
        return self._mapping.get(tag) or self._from_template(tag)

    def tag_of(self, topic: str) -> str | None:
        """Return the tag of a topic; None for the complete topic and for a name with a hash."""
        mapped = [tag for tag, name in self._mapping.items() if name == topic]
        escaped = topic.removeprefix(self._before).removesuffix(self._after)
        tag = mapped[0] if mapped else _unescaped(escaped)
        return tag if self.of_tag(tag) == topic else None

    def may_be_tag_topic(self, name: str) -> bool:
        """True when a topic of this name is, or could be, written by this journal's relay."""
        return self._claim(name) >= 0 and self.other_owner(name) is None

    def routes_to(self, name: str) -> bool:
        """True when some tag goes to this topic, as far as its name tells."""
        if not self.may_be_tag_topic(name):
            return False
        unknown_tag = name == self._everything or _HASH_MARK in name
        return unknown_tag or name in self._mapping.values() or self.tag_of(name) is not None

    def other_owner(self, name: str) -> str | None:
        """Return the other journal that owns a topic name, because it names it more exactly."""
        own = self._claim(name)
        return next((other.journal for other in self._others if other._claim(name) > own), None)

    def _claim(self, name: str) -> int:
        """How many characters of a topic name the configuration fixes; -1 if it does not match."""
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
