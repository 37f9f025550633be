"""A shaped record has the same bytes from the backfill, the log and the trigger."""

from typing import NamedTuple

import pytest
from sqlalchemy import make_url

from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import DATABASES, url_of

_UUID = "0b9e3c5e-7d1f-4a3b-9c2d-1e2f3a4b5c6d"
_DOCUMENT = '{"price": 1.10,  "name": "é\\u00e9"}'
_ISO = {"as": "iso", "digits": 6}
_SQL = {"as": "sql"}


class _Column(NamedTuple):
    """Its types, its value in SQL, its member's keys, and the member's JSON."""

    postgresql: str
    mysql: str
    value: str
    keys: dict
    written: str


def _instant(written):
    """The session that inserts it is five hours behind UTC."""
    return _Column("timestamptz", "timestamp(6) NULL", "'2024-05-01 07:00:00.12'", _ISO, written)


def _local(written):
    return _Column("timestamp", "datetime(6)", "'2024-05-01 12:00:00.12'", _ISO, written)


_NOON = '"2024-05-01T12:00:00.120000Z"'
_SQL_NOON = '"2024-05-01 12:00:00"'
_PLAIN = {
    "blank": _Column("text", "text", "''", {}, '""'),
    "absent": _Column("text", "text", "NULL", {}, "null"),
    "word": _Column("varchar(20)", "varchar(20)", "'é \"x\" 😀'", {}, '"é \\"x\\" 😀"'),
    "big": _Column("bigint", "bigint", "9007199254740993", {"as": "number"}, "9007199254740993"),
    "job": _Column("uuid", "char(36)", f"'{_UUID}'", {}, f'"{_UUID}"'),
    "doc": _Column("json", "longtext", ":document", {"as": "json"}, _DOCUMENT),
    "instant": _instant(_NOON),
    "local_time": _local(_NOON),
    "whole": _Column("timestamptz(0)", "timestamp NULL", "'2024-05-01 07:00:00'", _SQL, _SQL_NOON),
}
"""The log readers convert a page of such columns without the server."""

_OTHERS = {
    "yes": _Column("boolean", "boolean", "true", {"as": "boolean"}, "true"),
    "bit_on": _Column("bit(1)", "bit(1)", "b'1'", {"as": "boolean"}, "true"),
    "bit_off": _Column("boolean", "bit(1)", "false", {"as": "boolean"}, "false"),
    "bits": _Column("int", "bit(8)", "26", {"as": "number"}, "26"),
    "price": _Column("numeric(8,2)", "decimal(8,2)", "1.1", {"as": "number"}, "1.10"),
    "filled": _Column("numeric(8,2)", "decimal(8,2) zerofill", "1.1", {"as": "number"}, "1.10"),
    "ratio": _Column("float8", "double", "0.1", {"as": "number"}, "0.1"),
    "fixed": _Column("float8", "double(8,2)", "1.5", {"as": "number"}, "1.5"),
    "mood": _Column("mood", "enum('ok', 'sad')", "'sad'", {}, '"sad"'),
    "padded": _Column("char(5)", "char(5)", "'ab'", {}, '"ab"'),
    "birthday": _Column("date", "date", "'2024-05-01'", {}, '"2024-05-01"'),
    "tree": _Column("jsonb", "json", """'{"a": 1.10}'""", {"as": "json"}, '{"a": 1.10}'),
    "tree_text": _Column("jsonb", "json", """'{"a": 1.10}'""", {}, '"{\\"a\\": 1.10}"'),
}
_IN_TOKYO = {"instant": _instant(_NOON), "local_time": _local('"2024-05-01T03:00:00.120000Z"')}

_CASES = {
    "plain": (_PLAIN, {}),
    "converted": (_PLAIN | _OTHERS, {}),
    "zone": (_IN_TOKYO, {"timestamp": "local_time", "timezone": "Asia/Tokyo"}),
    "zone-instant": (_IN_TOKYO, {"timestamp": "instant", "timezone": "Asia/Tokyo"}),
}


@pytest.fixture(params=DATABASES)
def stage(request, tmp_path, kafka, app):
    """The server's default zone is not UTC."""
    found = OutboxStage(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)
    if found.is_postgres:
        found.sql(f"ALTER DATABASE {make_url(found.url).database} SET TimeZone = 'Asia/Kolkata'")
        found.sql("CREATE TYPE mood AS ENUM ('ok', 'sad')")
        yield found
    else:
        found.sql("SET GLOBAL time_zone = '+05:30'")
        yield found
        found.sql("SET GLOBAL time_zone = DEFAULT")


def _is_mysql(stage):
    return not stage.is_postgres and "MariaDB" not in stage.sql("SELECT version()")[0][0]


def _published(stage, log, table, columns, records):
    """Return the records of one row from before `init`, and of an equal one from after it."""
    types = (
        f"{n} {one.postgresql if stage.is_postgres else one.mysql}" for n, one in table.items()
    )
    stage.sql(f"CREATE TABLE outbox (id serial PRIMARY KEY, k varchar(9), {', '.join(types)})")
    stage.configure(
        layout="custom",
        table="outbox",
        ordering=stage.log_ordering if log else "auto",
        columns={"id": "id", "persistence_id": "k", "tags": "orders", **columns},
        records=records,
    )
    session = ["SET time_zone = '-05:00'"]
    if stage.is_postgres:
        session = ["SET TimeZone = 'America/Bogota'", "SET DateStyle = 'German, YMD'"]
    values = ", ".join(one.value.replace('":', '"\\:') for one in table.values())
    insert = f"INSERT INTO outbox VALUES (DEFAULT, 'k', {values})"
    stage.sql(*session, insert, document=_DOCUMENT)
    stage.bridge.call("init")
    stage.sql(*session, insert, document=_DOCUMENT)
    stage.drain()
    return stage.records()


@pytest.mark.slow_cases(
    *(f"{product}-trigger-plain" for product in ("postgresql", "mariadb")),
    *(f"postgresql-{reader}-zone-instant" for reader in ("log", "trigger")),
    *(f"{product}-trigger-zone" for product in ("postgresql", "mariadb")),
    "mariadb-log-zone",
)
@pytest.mark.parametrize("case", _CASES)
@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
def test_each_type_has_the_same_bytes(stage, log, case):
    table, columns = _CASES[case]
    body = _Column("text", "text", "'[1.10]'", {}, "[1.10]")
    table = table | {"body": body}
    members = {name: {"from": name, **one.keys} for name, one in table.items()}
    # Without a form, a header has the database's own spelling.
    headers = {f"x-{name}": name for name in table}
    shape = {"value": members, "headers": headers}
    old, new = _published(stage, log, table, {"payload": "body", **columns}, shape)
    expected = ",".join(f'"{name}":{table[name].written}' for name in sorted(table))
    if _is_mysql(stage):  # its type JSON stores the number as a double
        expected = expected.replace('a": 1.10', 'a": 1.1').replace('a\\": 1.10', 'a\\": 1.1')
    assert [old.value.decode(), new.value.decode()] == [f"{{{expected}}}"] * 2
    old_headers, new_headers = (
        {name: value for name, value in record.headers if name.startswith(("x-", "column:"))}
        for record in (old, new)
    )
    assert old_headers == new_headers
    assert set(old_headers) == set(headers) - {"x-absent"}
    assert stage.verified() == {"compared": 2}


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["uuid", "bigint"])
@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
def test_a_plain_column_is_the_whole_value(stage, log, kind):
    text = _UUID if kind == "uuid" else "42"
    mysql_kind = "char(36)" if _is_mysql(stage) and kind == "uuid" else kind
    table = {"job": _Column(kind, mysql_kind, f"'{text}'", {}, text)}
    columns = {"payload": "job", "content_type": "text/plain"}
    records = _published(stage, log, table, columns, {})
    assert [record.value.decode() for record in records] == [text] * 2
    assert stage.verified() == {"compared": 2}
