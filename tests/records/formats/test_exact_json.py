"""JSON that is parsed and written again keeps its numbers, and has no spaces."""

import pytest

from bridge.records.formats.exact_json import (
    are_json,
    is_json,
    json_text,
    parse_json,
    parse_verbatim,
    write_json,
)


@pytest.mark.parametrize(
    "text", ["1e3", "-0", '{"a":[1.10,1E+400,"1.10",true,null],"é\u2028":{}}', "9" * 5_000]
)
def test_verbatim_numbers_keep_their_spelling(text):
    assert json_text(parse_verbatim(text)) == text


def test_decimals_keep_their_digits_and_a_lone_surrogate_its_escape():
    data = b'[0.10,12345678901234567890.123456789012345678901,"\\ud800"]'
    assert write_json(parse_json(data)) == data


def test_bytes_are_base64_even_if_they_are_text():
    assert write_json({"a": [b"ab", b"\xff"]}) == b'{"a":["YWI=","/w=="]}'


def test_a_byte_order_mark_is_not_json():
    assert not is_json(b"\xef\xbb\xbf{}")
    assert not are_json([b"{}", b"\xef\xbb\xbf{}"])


@pytest.mark.parametrize(
    "data", [b'{"a":1,"a":1}', b'[{"b":{"a":":","\\u0061":2}}]', b'{"a":1,"a":"\\u003A"}']
)
def test_a_repeated_name_is_refused(data):
    with pytest.raises(ValueError, match="'a' occurs twice"):
        parse_json(data)
