"""Convert dates and times, as Jackson, pydantic and System.Text.Json write them, and back."""

import re
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from typing import Any, Final, NamedTuple

from bridge.records.formats.avro.scalars import MismatchError, integer

__all__ = ["TimeRules", "TimeType", "is_time"]

_SECOND: Final = 10**9
"""All durations here are in nanoseconds."""

_DAY: Final = 86_400 * _SECOND
_UNITS: Final = {"": _DAY, "millis": 10**6, "micros": 10**3, "nanos": 1}
_MICROSECOND: Final = timedelta(microseconds=1)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_FIRST: Final = (date.min - _EPOCH.date()).days * _DAY
_END: Final = ((date.max - _EPOCH.date()).days + 1) * _DAY
_FRACTION: Final = re.compile(r"[.,]([0-9]+)(?=$|[-+Z])")
_MIDNIGHT: Final = re.compile(r"T00:00(:00(\.0+)?)?(Z|[-+]00:00)?$")
_NANO_DIGITS: Final = 9
_MOST_DIGITS: Final = 40
_RECENT_SECONDS: Final = (10**9, 10**10)
"""From 2001 to 2286. In any smaller unit, these numbers are in the first months of 1970."""

_BEYOND_SECONDS: Final = _END // 1000
"""In 1978. A later time in a smaller unit is too large a number to be seconds."""

_PARTS: Final = {"date": (3, 3), "time": (2, 4), "timestamp": (5, 7), "local-timestamp": (5, 7)}
"""The least and the most numbers in an array of Jackson's."""


class TimeRules(NamedTuple):
    """The settings ``records.truncate_times`` and ``records.assume_utc``."""

    truncate: bool = False
    assume_utc: bool = False


def is_time(logical: str | None) -> bool:
    """Return whether a valid logical type is a date, a time of day or a timestamp."""
    return logical is not None and logical.startswith(("date", "time", "local-"))


class TimeType:
    """Converts the values of a logical type for which `is_time` holds."""

    def __init__(self, logical: str, rules: TimeRules) -> None:
        self._logical, self._rules = logical, rules
        self._kind, _, unit = (logical, "", "") if logical == "date" else logical.rpartition("-")
        self._unit = _UNITS[unit]
        self._first, self._end = (0, _DAY) if self._kind == "time" else (_FIRST, _END)

    def from_json(self, value: Any) -> int:
        """Return the number that Avro stores. Raises `MismatchError`."""
        if type(value) is int:
            elapsed: int | Fraction = value * self._unit
        elif type(value) is Decimal:
            elapsed = self._of_decimal(value)
        elif type(value) is str:
            elapsed = self._parsed(self._of_text, value, "is not in ISO 8601 format")
        elif type(value) is list:
            elapsed = self._parsed(self._of_array, value, "is an array, but not of the parts")
        else:
            raise MismatchError.of_type(value, f"a {self._logical}")
        units, rest = divmod(elapsed, self._unit)
        if rest and not self._rules.truncate:
            raise MismatchError(
                f"is more precise than {self._logical}; set records.truncate_times: true to cut it"
            )
        if not (self._first <= elapsed < self._end and -(1 << 63) <= units < 1 << 63):
            raise MismatchError("is outside the range of its logical type")
        return units

    def to_json(self, units: int) -> str | int:
        """Return ISO 8601; or the number, for nanoseconds and beyond the years 1 to 9999."""
        elapsed = units * self._unit
        if self._unit == 1 or not self._first <= elapsed < self._end:
            return units
        found = _EPOCH + elapsed // 1000 * _MICROSECOND
        if self._kind == "timestamp":
            return found.isoformat()
        day, _, clock = found.replace(tzinfo=None).isoformat().partition("T")
        return {"date": day, "time": clock}.get(self._kind, f"{day}T{clock}")

    def _parsed(self, parse: Callable[[Any], int | Fraction], value: object, problem: str) -> Any:
        try:
            return parse(value)
        except MismatchError:
            raise
        except ValueError, OverflowError:
            raise MismatchError(f"{problem} for a {self._logical}") from None

    def _of_decimal(self, value: Decimal) -> int | Fraction:
        """Identify the unit of a number that is written with a fraction or an exponent."""
        if value and abs(value.adjusted()) > _MOST_DIGITS:
            raise MismatchError("is outside the range of its logical type")
        exact = Fraction(value or 0)
        is_jacksons = value.as_tuple().exponent == -_NANO_DIGITS
        if self._kind == "date" or (self._kind == "time" and not is_jacksons):
            return integer(64, value) * self._unit
        if not exact or abs(exact) * self._unit >= _BEYOND_SECONDS:
            return exact * self._unit
        if is_jacksons or _RECENT_SECONDS[0] <= exact < _RECENT_SECONDS[1]:
            return exact * _SECOND
        raise MismatchError("is a decimal number whose unit is unclear; write it in ISO 8601")

    def _of_text(self, text: str) -> int | Fraction:
        if self._kind == "date":
            return (date.fromisoformat(_MIDNIGHT.sub("", text)) - _EPOCH.date()).days * _DAY
        if text.endswith("]"):
            text = text.partition("[")[0]  # Java's name of the zone, after the offset
        nanos: int | Fraction = 0
        if found := _FRACTION.search(text):
            text, digits = text[: found.start()] + text[found.end() :], found[1].rstrip("0")
            nanos = int(digits[:_NANO_DIGITS].ljust(_NANO_DIGITS, "0"))
            nanos += Fraction(1, 2) if len(digits) > _NANO_DIGITS else 0
        if self._kind == "time":
            return self._since_epoch(datetime.combine(_EPOCH, time.fromisoformat(text))) + nanos
        return self._since_epoch(datetime.fromisoformat(text)) + nanos

    def _of_array(self, parts: list[Any]) -> int:
        least, most = _PARTS[self._kind]
        if not least <= len(parts) <= most or any(type(part) is not int for part in parts):
            raise ValueError
        parts = [1970, 1, 1, *parts] if self._kind == "time" else parts
        year, month, day, hour, minute, second, nanos = [*parts, 0, 0, 0, 0][:7]
        if not 0 <= nanos < _SECOND:
            raise ValueError
        if 0 < nanos < _UNITS["micros"]:  # a setting of Jackson's decides it
            raise MismatchError("ends in milliseconds or nanoseconds; write it in ISO 8601")
        local = datetime.combine(date(year, month, day), time(hour, minute, second))
        return self._since_epoch(local) + int(nanos)

    def _since_epoch(self, found: datetime) -> int:
        if found.tzinfo is None:
            if self._kind == "timestamp" and not self._rules.assume_utc:
                raise MismatchError("has no time zone; if it is UTC, set records.assume_utc: true")
            found = found.replace(tzinfo=UTC)
        elif self._kind != "timestamp":
            raise MismatchError("has a time zone, which its logical type cannot hold")
        return (found - _EPOCH) // _MICROSECOND * 1000
