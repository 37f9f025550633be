"""A `JSON` column of MySQL is printed from the log exactly as the server prints it."""

import json
import random
import struct
from contextlib import closing

import pytest

from bridge.journals.mysql.binlog.events.binary_json import json_text
from bridge.journals.mysql.db.table import MysqlTable
from bridge.layouts import FixedTags, Layout
from tests.contracts.journal_subject import APP, NAME, Reading
from tests.journals.mysql.subject import ON_MYSQL, Client, MysqlSubject

_LAYOUT = Layout("docs", ("id",), None, "body", FixedTags(("a",)))
_CHARACTERS = 'ab %s"\\/\0\b\t\n\f\r\x1f\x7f\x80\xa0é\u2028日😀'
_KEYS = ["", "a", "b", "ab", "%", "%s", '"', "é", "k" * 1_100]
_OBJECT = b"\0\1\0\x0c\0\x0b\0\1\0\5\xff\xffa"


def _string(draw):
    return "".join(draw.choices(_CHARACTERS, k=draw.choice([0, 1, 5, 60, 130])))


def _number(draw):
    power = 2 ** draw.choice([0, 7, 15, 16, 31, 32, 63])
    ten = 10.0 ** draw.randint(-20, 20)
    any_bits = struct.unpack("<d", struct.pack("<Q", draw.randrange(0x7FF << 52)))[0]
    choices = [power - 1, power, 0.0, ten, ten * draw.random(), draw.randrange(10**5) / 100]
    return draw.choice([*choices, any_bits]) * draw.choice([1, -1])


def _document(draw, depth):
    kinds = ["literal", "string", "number", "number", *["array", "object"] * depth]
    members = range(draw.randrange(7))
    match draw.choice(kinds):
        case "literal":
            return draw.choice([None, True, False])
        case "string":
            return _string(draw)
        case "number":
            return _number(draw)
        case "array":
            return [_document(draw, depth - 1) for _ in members]
    return {draw.choice([*_KEYS, _string(draw)]): _document(draw, depth - 1) for _ in members}


def _documents(seed):
    """Some have over 64 kB, so that their containers have wide offsets and inline more types."""
    draw = random.Random(seed)
    yield from (_document(draw, draw.randrange(4)) for _ in range(400))
    for _ in range(5):
        members = ["x" * 70_000, *(_document(draw, 1) for _ in range(200))]
        yield members
        yield {f"k{at}": member for at, member in enumerate(members)}


@ON_MYSQL
@pytest.mark.parametrize("seed", range(3))
def test_documents_are_printed_as_by_the_server(logged_url, seed):
    table = MysqlTable("custom", None, _LAYOUT.table, (APP, NAME), _LAYOUT)
    with closing(MysqlSubject(logged_url, table)) as subject, closing(Client(logged_url)) as client:
        client.execute("CREATE TABLE docs (id INT AUTO_INCREMENT PRIMARY KEY, body JSON)")
        subject.installer().install(None)
        reading = Reading(subject)
        reading.poll()
        for document in _documents(seed):
            client.execute("INSERT INTO docs (body) VALUES (%s)", [json.dumps(document)])
        printed = client.execute("SELECT body FROM docs ORDER BY id")
        # An update in place leaves unused bytes between the keys, and a copy keeps them.
        client.execute("UPDATE docs SET body = JSON_REMOVE(body, '$.a', '$.k7')")
        printed += client.execute("SELECT body FROM docs ORDER BY id")
        client.execute("INSERT INTO docs (body) SELECT body FROM docs ORDER BY id")
        assert [row.payload for row in reading.poll()] == [text.encode() for (text,) in printed]


def test_a_document_that_is_cut_off_is_refused():
    assert json_text(_OBJECT) == b'{"a": -1}'
    for length in range(1, len(_OBJECT)):
        with pytest.raises(ValueError, match="its JSON"):
            json_text(_OBJECT[:length])
