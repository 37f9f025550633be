"""Learn a member or a header that a poller looks up by a row's kind, such as its Java class."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from bridge.adopt.discover.guessing import Guess
from bridge.adopt.discover.tables import plain_name, text_at
from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.sources import ABSENT, can_be_named, proved
from bridge.layouts import Layout
from bridge.records.formats.exact_json import JsonNumber

__all__ = ["map_guess", "resembles"]

_KIND: Final = (
    ".*(type|kind|class|category|state|status|action|op|operation|event|level|topic)(id)?"
)
"""A map by any other column could copy customers' data into the file."""

_MAX_ENTRIES: Final = 100


def map_guess(evidence: Evidence, layout: Layout, found: Sequence[Any]) -> Guess | None:
    """Return the keys of the smallest map that gives each pair its value, if there is one."""
    maps = {}
    for source in _sources(evidence, layout):
        texts = [text_at(pair.row, source) for pair in evidence.pairs]
        if entries := _entries(texts, found):
            maps[source] = entries
    if not maps:
        return None
    source = min(maps, key=lambda name: len(maps[name]))
    keys: dict[str, Any] = {"from": source, "map": dict(sorted(maps[source].items()))}
    if ABSENT in found:
        keys["omit_null"] = True
    if unseen := evidence.unseen_values(source):
        reason = (
            f"no record shows some values of {source}; their rows are parked until you add them"
        )
        return Guess(keys, reason, unsure=True, seen=unseen)
    return proved(keys, len(found))


def resembles(value: str, name: str) -> bool:
    """Return whether a name holds a value, in any case and with any separators."""
    word, whole = (re.sub("[^a-z0-9]", "", text.lower()) for text in (value, name))
    return len(word) > 2 and word in whole


def _sources(evidence: Evidence, layout: Layout) -> Iterator[str]:
    yield from filter(None, (layout.event_type, layout.tag_column))
    for name, facts in evidence.table.columns.items():
        if can_be_named(name) and (facts.kind == "enum" or re.fullmatch(_KIND, plain_name(name))):
            yield name


def _entries(texts: Sequence[str | None], found: Sequence[Any]) -> dict[str, object] | None:
    entries: dict[str, object] = {}
    for text, value in zip(texts, found, strict=True):
        if text is None and (value is None or value is ABSENT):
            continue
        entry = _entry(value)
        if text is None or entry is None or entries.setdefault(text, entry) != entry:
            return None
    # With an entry for nearly each record, any column would do. And one value is a constant, unless
    # it is made of its only kind.
    is_rule = len(entries) <= min(_MAX_ENTRIES, len(found) // 2)
    varies = len(set(entries.values())) > 1
    is_derived = all(resembles(text, str(entry)) for text, entry in entries.items())
    return entries if is_rule and (varies or is_derived) else None


def _entry(value: Any) -> str | int | None:
    """Return a value that YAML writes as it is; None for any other."""
    if isinstance(value, JsonNumber) and re.fullmatch("-?[1-9][0-9]{0,14}|0", str(value)):
        return int(str(value))
    is_text = isinstance(value, str) and value.isprintable()
    return value if is_text or isinstance(value, bool) else None
