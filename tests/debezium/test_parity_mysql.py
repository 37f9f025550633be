"""As `test_parity`, with Debezium's connectors for MariaDB and MySQL."""

import uuid
from urllib.parse import urlsplit

import pytest
from sqlalchemy import create_engine

from tests.debezium.comparison import ROUTER, Comparison, converters, routing
from tests.services.debezium import (
    MARIADB_PLUGIN,
    MYSQL_PLUGIN,
    connect_worker,
    mariadb_outbox_connector,
)

pytestmark = [pytest.mark.stores, pytest.mark.slow]

_PAYLOADS = [
    '{ "b": 1,\n "aa": {"z": true, "y": [null, {}]}, "text": "a, b: \\"c\\" \\\\" }',
    r'{"text": "é 日本 😀 \/ \b\f\n\r\t \u001f \u007f \u2028"}',
    '{"n": [0, -1, 2147483648, 18446744073709551615]}',
    '{"a": 1.0, "b": 19.990, "c": 0.001, "d": 0.0009, "e": 10000000.5, "f": 1e2, "g": 1.5e22}',
    '{"a": -1.5e-10, "b": 2e7, "c": -0.0, "d": 9999999.5}',
    "[1, 2]",
    '"a string"',
    None,
]
_COLUMNS = {
    "note": ("varchar(20)", 'é"😀'),
    "fixed": ("char(10)", "short"),
    "flag": ("tinyint(1)", 1),
    "tiny": ("tinyint", -7),
    "utiny": ("tinyint unsigned", 255),
    "bit1": ("bit(1)", 1),
    "small": ("smallint unsigned", 65535),
    "amount": ("int", -42),
    "wide": ("int unsigned", 2**32 - 1),
    "version": ("bigint unsigned", 2**63 - 1),
    "tenant": ("binary(16)", uuid.UUID(int=7 << 64).bytes),
    "context": ("json", '{"a": [1, 2]}'),
    "seconds": ("datetime", "2024-02-29 01:02:03"),
    "millis": ("datetime(3)", "2024-02-29 01:02:03.456"),
    "micros": ("datetime(6)", "1969-12-31 23:59:58.5"),
    "zoned": ("timestamp null", "2024-02-29 01:02:03"),
    "zoned3": ("timestamp(3) null", "2024-02-29 01:02:03.12"),
    "zoned6": ("timestamp(6) null", "2024-02-29 01:02:03"),
}
_PLACEMENT = f"{ROUTER}table.fields.additional.placement"
_HEADERS = {_PLACEMENT: ",".join(f"{column}:header" for column in _COLUMNS)}
_ENVELOPE = {_PLACEMENT: ",".join(f"{column}:envelope" for column in _COLUMNS)}
_EXPAND = {
    f"{ROUTER}table.expand.json.payload": "true",
    f"{ROUTER}table.field.event.timestamp": "stamp",
}
# The options, the types of the id and the key, and the journal's ordering.
_CASES = {
    "strings, headers": (converters("string", "string") | _HEADERS, "char(36)", "auto"),
    "envelope with schemas": (_ENVELOPE, "binary(16)", "binlog"),
    "expanded": (converters("json", "json") | _EXPAND | _HEADERS, "binary(16)", "auto"),
}


@pytest.fixture(scope="module")
def worker(kafka):
    with connect_worker(kafka.bootstrap_servers, (MARIADB_PLUGIN, MYSQL_PLUGIN)) as running:
        yield running


@pytest.mark.parametrize(("options", "id_type", "ordering"), _CASES.values(), ids=_CASES)
def test_records_are_equal(
    options, id_type, ordering, worker, kafka, logged_url, mysql_product, app, tmp_path, monkeypatch
):
    url = urlsplit(logged_url)
    table = {"table.include.list": f"{url.path[1:]}.outbox"}
    connector = mariadb_outbox_connector(logged_url, routing(app) | table | options)
    if mysql_product == "mysql":
        connector["connector.class"] = "io.debezium.connector.mysql.MySqlConnector"
    monkeypatch.setenv("DB_PASSWORD", connector["database.password"])
    engine = create_engine(url._replace(scheme="mysql+pymysql").geturl())
    extra = ", ".join(f"{name} {declared}" for name, (declared, _) in _COLUMNS.items())
    with engine.begin() as db:
        db.exec_driver_sql(
            f"CREATE TABLE outbox (id {id_type} PRIMARY KEY, aggregatetype varchar(255) NOT NULL,"
            f" aggregateid {id_type} NOT NULL, payload json, {extra}, stamp datetime(3))"
            " CHARACTER SET utf8mb4"
        )
    comparison = Comparison(worker, kafka.bootstrap_servers, app, connector, tmp_path)
    bridge = comparison.imported().but_for("journals.outbox.ordering", ordering, "ordered")
    bridge.call("init")

    def insert(n, payload):
        ids = [uuid.uuid4(), uuid.UUID(int=(n % 3) << 64)]
        values = [one.bytes if id_type == "binary(16)" else str(one) for one in ids]
        values += [payload, *(value if n % 3 else None for _, value in _COLUMNS.values())]
        marks = ", ".join(["%s"] * (len(values) - 1))
        with engine.begin() as db:
            statement = f"INSERT INTO outbox VALUES (%s, 'Order', {marks}, UTC_TIMESTAMP(3))"
            db.exec_driver_sql(statement, tuple(values))

    def write():
        insert(0, "{}")
        comparison.wait_for(1)  # later rows are not in the snapshot
        for n, payload in enumerate(_PAYLOADS, 1):
            insert(n, payload)
        return 1 + len(_PAYLOADS)

    expected = comparison.of_connector(write)
    engine.dispose()

    assert comparison.of_relay(bridge) == expected
    assert bridge.verify()["rows"] == 1 + len(_PAYLOADS)
