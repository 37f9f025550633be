"""Times as Jackson, pydantic and System.Text.Json write them."""

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import TypeAdapter

from tests.records.formats.typed import encode, handled, logical, record

_AT = "2026-03-04T05:06:07"


def _handled(name, text, **rules):
    return handled(record(x=logical(name)), f'{{"x":{text}}}', **rules)["x"]


def _problem(name, text, **rules):
    return encode(record(x=logical(name)), f'{{"x":{text}}}', **rules).problem


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("timestamp-millis", "1772600767.000000000", f"{_AT}+00:00"),
        ("timestamp-micros", "1772600767.000000000", f"{_AT}+00:00"),
        ("timestamp-millis", "1772600767.0", f"{_AT}+00:00"),
        ("timestamp-millis", "1.772600767E9", f"{_AT}+00:00"),
        ("timestamp-millis", "1772600767000.0", f"{_AT}+00:00"),
        ("timestamp-millis", "86400.000000000", "1970-01-02T00:00:00+00:00"),
        ("timestamp-millis", "0E-9", "1970-01-01T00:00:00+00:00"),
        ("timestamp-millis", '"2026-03-04T06:06:07+01:00[Europe/Paris]"', f"{_AT}+00:00"),
        ("timestamp-millis", f'"{_AT}.1200000+0000"', f"{_AT}.120000+00:00"),
        ("timestamp-nanos", "1772600767.123456789", 1772600767123456789),
        ("timestamp-nanos", f'"{_AT}.1234567Z"', 1772600767123456700),
        ("local-timestamp-nanos", "[2026,3,4,5,6,7,123456789]", 1772600767123456789),
        ("local-timestamp-millis", "[2026,3,4,5,6]", "2026-03-04T05:06:00"),
        ("date", "[2026,3,4]", "2026-03-04"),
        ("date", '"2026-03-04T00:00:00"', "2026-03-04"),
        ("time-millis", "[5,6]", "05:06:00"),
        ("time-micros", "[5,6,7,1000]", "05:06:07.000001"),
    ],
)
def test_a_time_that_fits_needs_no_setting(name, text, expected):
    assert _handled(name, text) == expected


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("timestamp-millis", f'"{_AT}.1239999Z"', f"{_AT}.123000+00:00"),
        ("timestamp-micros", "1772600767.123456789", f"{_AT}.123456+00:00"),
        ("timestamp-millis", "1772600767123.456", f"{_AT}.123000+00:00"),
        ("timestamp-millis", '"1969-12-31T23:59:59.9999Z"', "1969-12-31T23:59:59.999000+00:00"),
        ("timestamp-nanos", f'"{_AT}.0000000001Z"', 1772600767 * 10**9),
        ("local-timestamp-millis", '"9999-12-31T23:59:59.9999999"', "9999-12-31T23:59:59.999000"),
        ("time-micros", '"05:06:07.1234567"', "05:06:07.123456"),
    ],
)
def test_surplus_digits_are_cut_by_the_setting_in_the_reason(name, text, expected):
    assert "set records.truncate_times: true" in _problem(name, text)
    assert _handled(name, text, truncate=True) == expected


@pytest.mark.parametrize("text", [f'"{_AT}"', "[2026,3,4,5,6,7]"])
def test_a_missing_zone_is_supplied_by_the_setting_in_the_reason(text):
    assert "set records.assume_utc: true" in _problem("timestamp-millis", text)
    assert _handled("timestamp-millis", text, assume_utc=True) == f"{_AT}+00:00"


@pytest.mark.parametrize(
    ("name", "text", "why"),
    [
        ("timestamp-millis", "86400000.0", "unit is unclear"),
        ("timestamp-micros", "1772600767123.0", "unit is unclear"),
        ("timestamp-millis", "1e999999999", "outside the range"),
        ("timestamp-millis", "1e-999999999", "outside the range"),
        ("timestamp-millis", '"0001-01-01T00:00:00+01:00"', "outside the range"),
        ("timestamp-nanos", '"2263-01-01T00:00:00Z"', "outside the range"),
        ("timestamp-millis", "true", "is a boolean, not a timestamp-millis"),
        ("local-timestamp-millis", "[2026,3,4,5,6,7,123]", "milliseconds or nanoseconds"),
        *(("date", text, "is an array, but") for text in ("[2026,2,30]", "[1,1]", "[true,1,1]")),
        ("date", f"[{10**30},1,1]", "is an array, but"),
        ("date", "1.5", "has a fraction"),
    ],
)
def test_no_setting_publishes_a_doubtful_time(name, text, why):
    assert why in _problem(name, text, truncate=True, assume_utc=True)


def test_a_logical_type_beside_the_fields_name_gives_the_unit():
    schema = record(x="long")
    schema["fields"][0]["logicalType"] = "timestamp-millis"
    for text in ("1772600767.000000000", f'"{_AT}Z"', "1772600767000"):
        assert handled(schema, f'{{"x":{text}}}') == {"x": 1772600767000}


@given(st.datetimes(timezones=st.just(UTC)))
def test_every_time_of_pydantic_is_cut_to_its_millisecond(at):
    text = TypeAdapter(datetime).dump_json(at).decode()
    expected = at - timedelta(microseconds=at.microsecond % 1000)
    assert _handled("timestamp-millis", text, truncate=True) == expected.isoformat()
