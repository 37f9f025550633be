"""Recognise the form in which a poller writes a time, and the zone of its local times."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import tzinfo
from typing import Any, Final

from bridge.adopt.discover.guessing import Guess, bookkeeping_columns
from bridge.adopt.discover.tables import text_at
from bridge.adopt.learning.documents import members_of, parsed, plain
from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.pairing import Pair
from bridge.config.shape import PartKeys
from bridge.layouts import Layout
from bridge.records.formats.exact_json import JsonNumber, json_text
from bridge.records.formats.shape_parts import EVENT_TIME
from bridge.records.formats.time_forms import read_time_ns

__all__ = ["SENDING_MS", "record_time_guess", "time_forms", "time_ns", "zone_guess"]

SENDING_MS: Final = 60_000
"""A time this close to a record's timestamp is the time of sending."""

_EPOCH_STYLES: Final = {10: "epoch_s", 13: "epoch_ms", 16: "epoch_us", 19: "epoch_ns"}
_ZONE: Final = re.compile(r"(Z|[-+][0-9]{2}:[0-9]{2})$")
_WITHOUT_ZONE: Final = re.compile(r".{10}[T ][0-9:.]+")

_SECOND_NS: Final = 10**9
_QUARTER_HOUR_S: Final = 900
_MAX_OFFSET_S: Final = 14 * 3_600
_ZONE_PAIRS: Final = 20


def time_ns(value: object, local_zone: tzinfo | None = None) -> int | None:
    """Return the time in a string, a number or an array; None if it holds none."""
    if not isinstance(value, str | JsonNumber | list):
        return None
    try:
        return read_time_ns(_text(value), local_zone)
    except ValueError:
        return None


def time_forms(values: Sequence[object], local_zone: tzinfo | None) -> list[dict[str, Any]]:
    """Return the keys of each form that writes all these times as they are, the likeliest first."""
    times = [time_ns(value, local_zone) for value in values]
    if not values or None in times:
        return []
    texts = list(map(_text, values))
    found = []
    for keys in _possible_forms(texts[0]):
        form = PartKeys.model_validate({"from": EVENT_TIME, **keys}).time_form(local_zone)
        written = (form.write(time or 0) for time in times) if form else ()
        # The epoch times 1.50 and 1.5 are one number.
        if list(map(plain, written)) == list(map(plain, texts)):
            found.append(keys)
    return found


def record_time_guess(evidence: Evidence, layout: Layout) -> Guess | None:
    """Return `records.timestamp` if the records show that they do not have the event's time."""
    for pair in evidence.pairs:
        event_ns = time_ns(text_at(pair.row, layout.timestamp), layout.timezone)
        if event_ns and abs(event_ns // 10**6 - (pair.record.timestamp_ms or 0)) > SENDING_MS:
            return Guess("publish", "the poller's records have the time of sending", proved=True)
    return None


def _text(value: object) -> str:
    return json_text(value) if isinstance(value, list) else str(value)


def _possible_forms(text: str) -> Iterator[dict[str, Any]]:
    if text.startswith("["):
        yield {"as": "array"}
        return
    whole, _, fraction = text.partition(".")
    digits = len(fraction) - len(fraction.lstrip("0123456789"))
    if whole.isdecimal():
        style = _EPOCH_STYLES[len(whole)]
        yield {"as": style}
        if style == "epoch_s":
            yield from ({"as": style, "digits": count} for count in (3, 6, 9))
        return
    zone = _ZONE.search(text)
    form = {"as": "iso" if "T" in text else "sql", "zone": zone[0] if zone else "none"}
    yield from (form | {"digits": count} for count in (digits, "python", "java", "shortest"))


def zone_guess(evidence: Evidence) -> Guess | None:
    """Return `columns.timezone` if a column and a record always differ by a zone's offset.

    One of the two has no zone then: the application stores local times, or the poller writes them.
    """
    table, pairs = evidence.table, evidence.pairs[:_ZONE_PAIRS]
    changing = bookkeeping_columns(table)
    columns = [name for name, facts in table.columns.items() if facts.kind == "time"]
    columns = [name for name in columns if name not in changing]
    counts = Counter(found for pair in pairs for found in _offsets(pair, columns))
    offsets = {offset_s for (_, _, offset_s), count in counts.items() if count == len(pairs)}
    if len(offsets) != 1 or 0 in offsets:
        return None
    offset_s = offsets.pop()
    hours, minutes = divmod(abs(offset_s) // 60, 60)
    zone = f"{'-' if offset_s < 0 else '+'}{hours:02}:{minutes:02}"
    reason = "the records' times show this offset; name the zone if it has summer time"
    return Guess(zone, reason, unsure=True)


def _offsets(pair: Pair, columns: Sequence[str]) -> Iterator[tuple[object, str, int]]:
    """Yield a place in the record, a column, and by how much the local one of them is ahead."""
    headers = ((name, parsed(value)) for name, value in pair.record.headers.items())
    for place, sent in (*members_of(parsed(pair.record.value)), *headers):
        for column in columns:
            stored = pair.row[column]
            sent_ns, stored_ns = time_ns(sent), time_ns(stored)
            if sent_ns is None or stored_ns is None or _is_local(sent) == _is_local(stored):
                continue
            ahead_s = sent_ns // _SECOND_NS - stored_ns // _SECOND_NS
            if ahead_s % _QUARTER_HOUR_S == 0 and abs(ahead_s) <= _MAX_OFFSET_S:
                yield place, column, ahead_s if _is_local(sent) else -ahead_s


def _is_local(time: object) -> bool:
    return isinstance(time, list) or bool(_WITHOUT_ZONE.fullmatch(str(time)))
