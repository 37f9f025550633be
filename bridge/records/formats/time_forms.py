"""Read a time from a column's text, and write it in one of the forms that pollers use."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from functools import lru_cache
from typing import Final, Literal

__all__ = ["Digits", "TimeForm", "TimeStyle", "read_time_ns"]

TimeStyle = Literal["iso", "sql", "array", "epoch_s", "epoch_ms", "epoch_us", "epoch_ns"]

Digits = int | Literal["shortest", "java", "python"]
"""The digits of a second: so many, or as a language prints a time whose last digits are zeros.

``shortest`` drops them all, as Go and .NET do. ``java`` drops them in groups of three. ``python``
prints six digits, or none for a whole second.
"""

_SECOND_NS: Final = 10**9
_UNIT_NS: Final = {"epoch_s": _SECOND_NS, "epoch_ms": 10**6, "epoch_us": 10**3, "epoch_ns": 1}
_UNIT_NS_BY_LENGTH: Final = {10: _SECOND_NS, 13: 10**6, 16: 10**3, 19: 1}
"""An epoch time between the years 2001 and 2286 shows its unit by its number of digits."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND: Final = timedelta(seconds=1)
_EPOCH_TEXT: Final = re.compile(r"([0-9]+)(?:\.([0-9]{1,9}))?")
_CALENDAR_TEXT: Final = re.compile(r"(.{10}[T ][0-9:]{8})(?:\.([0-9]{1,9}))?([-+Z][0-9:]*)?")
_ARRAY_TEXT: Final = re.compile(r"\[([0-9]{4}(?:, ?[0-9]{1,2}){4,5})(?:, ?([0-9]{1,9}))?\]")
_CACHED_SECONDS: Final = 1_000


@dataclass(frozen=True)
class TimeForm:
    """A way to write a time.

    Attributes:
        zone: that of the written clock; None for UTC. Epoch times ignore it, and `suffix`.
        suffix: follows the clock; None for the zone's offset.
        local_zone: the zone of a source that has none; None for UTC.
    """

    style: TimeStyle
    digits: Digits
    zone: tzinfo | None
    suffix: str | None
    local_zone: tzinfo | None = None

    @property
    def is_number(self) -> bool:
        """Whether JSON has it without quotes."""
        return self.style in _UNIT_NS or self.style == "array"

    def write(self, time_ns: int) -> str:
        """Return the time's text. Raises OverflowError outside the years 1 to 9999."""
        if self.style in _UNIT_NS and self.style != "epoch_s":
            return str(time_ns // _UNIT_NS[self.style])
        seconds, fraction_ns = divmod(time_ns, _SECOND_NS)
        if self.style == "array":
            return _jackson_array(seconds, fraction_ns, self.zone)
        fraction = _fraction(f"{fraction_ns:09}", self.digits)
        if self.style == "epoch_s":
            return f"{seconds}{fraction}"
        clock, suffix = self._around_fraction(seconds)
        return clock + fraction + suffix

    def rewrite_all(self, texts: Iterable[str]) -> list[str]:
        """Return `write` of `read_time_ns` for each text, and raise as they do."""
        whole_seconds: dict[tuple[str, str], tuple[str, str]] = {}
        digits, is_number = self.digits, self.is_number
        found: list[str] = []
        for text in texts:
            if is_number or not (calendar := _CALENDAR_TEXT.fullmatch(text)):
                found.append(self.write(read_time_ns(text, self.local_zone)))
                continue
            # Neighbouring rows share the second, and no zone changes the fraction.
            clock, fraction, offset = calendar.groups("")
            if (second := whole_seconds.get((clock, offset))) is None:
                seconds = _seconds(clock + offset, self.local_zone)
                second = whole_seconds[clock, offset] = self._around_fraction(seconds)
            before, after = second
            found.append(before + _fraction(fraction.ljust(9, "0"), digits) + after)
        return found

    def _around_fraction(self, seconds: int) -> tuple[str, str]:
        clock, offset = _calendar_text(seconds, self.style, self.zone)
        return clock, offset if self.suffix is None else self.suffix


def read_time_ns(text: str, local_zone: tzinfo | None) -> int:
    """Return the nanoseconds since 1970 of an ISO 8601, SQL or epoch time, or of Jackson's array.

    Args:
        local_zone: the zone of a time that has none; None for UTC.

    Raises:
        ValueError: it is none of these.
    """
    if calendar := _CALENDAR_TEXT.fullmatch(text):
        clock, fraction, offset = calendar.groups("")
        return _seconds(clock + offset, local_zone) * _SECOND_NS + int(fraction.ljust(9, "0"))
    if (epoch := _EPOCH_TEXT.fullmatch(text)) and len(epoch[1]) in _UNIT_NS_BY_LENGTH:
        whole, fraction = epoch.groups("")
        unit_ns = _UNIT_NS_BY_LENGTH[len(whole)]
        return int(whole) * unit_ns + int(fraction.ljust(9, "0")) * unit_ns // _SECOND_NS
    if array := _ARRAY_TEXT.fullmatch(text):
        year, month, day, hour, minute, second = [*map(int, array[1].split(",")), 0][:6]
        clock = datetime(year, month, day, hour, minute, second).isoformat()
        return _seconds(clock, local_zone) * _SECOND_NS + int(array[2] or 0)
    raise ValueError("it is no time")


@lru_cache(_CACHED_SECONDS)
def _seconds(text: str, local_zone: tzinfo | None) -> int:
    time = datetime.fromisoformat(text)
    if time.tzinfo is None:
        time = time.replace(tzinfo=local_zone or UTC)
    return (time - _EPOCH) // _SECOND


@lru_cache(_CACHED_SECONDS)
def _calendar_text(seconds: int, style: TimeStyle, zone: tzinfo | None) -> tuple[str, str]:
    """Return the date with the clock, and the offset."""
    time = (_EPOCH + seconds * _SECOND).astimezone(zone or UTC)
    text = time.isoformat(sep="T" if style == "iso" else " ")
    return text[:19], text[19:]


def _jackson_array(seconds: int, fraction_ns: int, zone: tzinfo | None) -> str:
    """Return a `LocalDateTime` as Jackson 2 writes it, without zeros after the minute."""
    time = (_EPOCH + seconds * _SECOND).astimezone(zone or UTC)
    parts = [time.year, time.month, time.day, time.hour, time.minute]
    if time.second or fraction_ns:
        parts.append(time.second)
    if fraction_ns:
        parts.append(fraction_ns)
    return f"[{','.join(map(str, parts))}]"


def _fraction(text: str, digits: Digits) -> str:
    """Return a fraction of nine digits with its point. Digits are cut off, as clocks do."""
    if isinstance(digits, int):
        text = text[:digits]
    elif digits == "shortest":
        text = text.rstrip("0")
    elif digits == "java":
        text = text.removesuffix("000").removesuffix("000").removesuffix("000")
    else:
        text = text[:6].removesuffix("000000")
    return f".{text}" if text else ""
