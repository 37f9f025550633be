"""`bridge import debezium`."""

import json
from urllib.parse import unquote, urlsplit

import pytest
from sqlalchemy import create_engine

from bridge.config import load_config
from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge

_SECRET = "s3cr3t/@"
_ROUTER = "transforms.route."
_POSTGRES = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "database.hostname": "db.invalid",
    "database.port": 5433,
    "database.user": "cdc@shop",
    "database.password": _SECRET,
    "database.dbname": "shop",
    "topic.prefix": "shop",
    "slot.name": "outbox",
    "table.include.list": r"sales\.events",
    "transforms": "route",
    f"{_ROUTER}type": "io.debezium.transforms.outbox.EventRouter",
}


class Importer:
    def __init__(self, folder):
        self.file = folder / "connector.json"
        self.bridge = Bridge(folder / "bridge.yaml", folder / "log")

    def run(self, document, *arguments):
        self.file.write_text(document if isinstance(document, str) else json.dumps(document))
        ended = self.bridge.end_of_call("import", "debezium", str(self.file), *arguments)
        assert "s3cr3t" not in ended.out + ended.err
        self.bridge.config.write_text(ended.out)
        return ended

    def config(self, document, *arguments, **variables):
        ended = self.run(document, *arguments)
        assert ended.code == 0, ended.err
        return load_config(self.bridge.config, {"DB_PASSWORD": _SECRET} | variables)


@pytest.fixture
def importer(tmp_path):
    return Importer(tmp_path)


def test_both_forms_give_the_routers_defaults(importer):
    config = importer.config({"name": "Shop_Outbox", "config": _POSTGRES, "tasks": []})
    ended = importer.run(_POSTGRES | {"name": "Shop_Outbox"})
    assert load_config(importer.bridge.config, {"DB_PASSWORD": _SECRET}) == config
    journal = config.journals["outbox"]
    assert journal.read_url() == "postgresql://cdc%40shop:s3cr3t%2F%40@db.invalid:5433/shop"
    assert (config.app, journal.schema_name, journal.table) == ("shop-outbox", "sales", "events")
    assert (config.topics.name, config.records.timestamp) == ("outbox.event.{tag}", "publish")
    assert config.records.debezium.key_converter == "json-schemas"
    assert "No equivalent" not in ended.out + ended.err
    for assumption in ("worker's key.converter", "Column aggregateid", "DB_PASSWORD", "Kafka is"):
        assert assumption in ended.out


def test_every_option_without_an_equivalent_is_named_without_its_value(importer):
    options = {
        "value.converter": "io.confluent.connect.protobuf.ProtobufConverter",
        "value.converter.basic.auth.user.info": f"user:{_SECRET}",
        "key.converter.schemas.enable": False,
        "header.converter": "org.apache.kafka.connect.json.JsonConverter",
        "producer.override.sasl.jaas.config": f'Plain required password="{_SECRET}";',
        "snapshot.mode": "no_data",
        "topic.creation.default.cleanup.policy": "compact",
        "transforms.mask.type": "org.apache.kafka.connect.transforms.MaskField$Value",
        f"{_ROUTER}route.topic.regex": "(?<routedByValue>.*)Event",
        f"{_ROUTER}table.field.event.schema.version": "version",
        f"{_ROUTER}table.fields.additional.placement": "type:header,shard:partition",
        "unknown": _SECRET,
    }
    connector = _POSTGRES | options | {"transforms": "route, mask"}
    assert importer.config(connector).records.debezium.headers == ("type",)
    ended = importer.run(connector)
    assert ended.err.splitlines()[0] == f"No equivalent: {', '.join(sorted(options))}"
    report = ended.out.partition("# Assumed")[0]
    assert [name for name in options if f"- {name}" not in report] == []


def test_an_options_name_cannot_leave_its_comment(importer):
    assert importer.config(_POSTGRES | {"x\nrelay: {shards: 3}": "1"}).relay.shards == 1


def test_config_providers_become_variables(importer):
    options = {
        "database.user": "${file:/secrets/db:user}",
        "database.password": "${env:PASSWORD}",
        "database.sslmode": "verify-full",
        "database.sslrootcert": "/tls/ca.pem",
        "database.sslpassword": _SECRET,
    }
    config = importer.config(_POSTGRES | options, DB_USER="u", DB_PASSWORD="p", DB_SSL_PASSWORD="k")
    assert config.journals["outbox"].read_url() == (
        "postgresql://u:p@db.invalid:5433/shop"
        "?sslmode=verify-full&sslrootcert=/tls/ca.pem&sslpassword=k"
    )


def test_topic_creation_is_carried_over(importer):
    settings = {"partitions": 12, "replication.factor": "3", "retention.ms": "1000"}
    options = {f"topic.creation.default.{name}": value for name, value in settings.items()}
    topics = importer.config(_POSTGRES | options).topics
    assert (topics.partitions, topics.replication_factor) == (12, 3)
    assert topics.config == {"retention.ms": "1000"}


def test_one_of_several_tables_is_chosen_by_name(importer):
    connector = _POSTGRES | {"table.include.list": "sales.orders,sales.outbox"}
    assert importer.config(connector, "--table=sales.outbox").journals["outbox"].table == "outbox"
    assert "only sales.outbox is relayed" in importer.bridge.config.read_text()


@pytest.mark.parametrize(
    ("document", "arguments", "message"),
    [
        (f"database.password={_SECRET}", (), "not JSON (line 1, column 1)"),
        ([], (), "no connector.class"),
        ({"connector.class": "io.debezium.connector.oracle.OracleConnector"}, (), "not supported"),
        (_POSTGRES | {"transforms": ""}, (), "has 0 outbox event routers"),
        (_POSTGRES | {"table.include.list": "sales.*"}, (), "--table SCHEMA.TABLE"),
        (_POSTGRES | {"database.hostname": None}, (), "database.hostname is missing"),
        (_POSTGRES | {f"{_ROUTER}route.by.field": "${env:BY}"}, (), "refers to a config provider"),
        (_POSTGRES | {f"{_ROUTER}table.expand.json.payload": _SECRET}, (), "one of true, false"),
        (_POSTGRES | {f"{_ROUTER}table.fields.additional.placement": "type"}, (), "PLACEMENT"),
        (_POSTGRES, ("--column", "aggregateid"), "expected NAME=TYPE"),
        (_POSTGRES, ("--column", "aggregate_id=uuid"), "does not publish"),
        (_POSTGRES, ("--column", "aggregateid=numeric"), "expected one of text, uuid"),
        (_POSTGRES, ("--app", "My App"), "app: is not a valid name"),
    ],
)
def test_bad_input_is_explained(importer, document, arguments, message):
    ended = importer.run(document, *arguments)
    assert (ended.code, ended.out, message in ended.err) == (2, "", True), ended.err


@pytest.mark.slow
def test_an_imported_mysql_connector_publishes(
    importer, mysql_url, mysql_product, kafka, app, monkeypatch
):
    url = urlsplit(mysql_url)
    monkeypatch.setenv("DB_PASSWORD", unquote(url.password or ""))
    classes = {"mysql": "mysql.MySqlConnector", "mariadb": "mariadb.MariaDbConnector"}
    connector = {
        "name": app,
        "connector.class": f"io.debezium.connector.{classes[mysql_product]}",
        "database.hostname": url.hostname,
        "database.port": url.port,
        "database.user": url.username,
        "database.password": unquote(url.password or ""),
        "database.server.id": 1,
        "schema.history.internal.kafka.bootstrap.servers": kafka.bootstrap_servers,
        "table.include.list": f"{url.path[1:]}.outbox",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": False,
        "transforms": "route",
        f"{_ROUTER}type": _POSTGRES[f"{_ROUTER}type"],
        f"{_ROUTER}route.topic.replacement": f"{app}.${{routedByValue}}",
        f"{_ROUTER}table.expand.json.payload": True,
        f"{_ROUTER}table.fields.additional.placement": "type:header:eventType,at:envelope",
        f"{_ROUTER}route.tombstone.on.empty.payload": True,
    }
    ended = importer.run(connector, "--column", "at=timestamp")
    assert (ended.code, "No equivalent" in ended.err) == (0, False), ended.err
    engine = create_engine(url._replace(scheme="mysql+pymysql").geturl())
    with engine.begin() as db:
        db.exec_driver_sql(
            "CREATE TABLE outbox (id CHAR(36) PRIMARY KEY, aggregatetype VARCHAR(255),"
            " aggregateid VARCHAR(255), type VARCHAR(255), payload JSON, at DATETIME(6))"
        )
    importer.bridge.call("init")
    with engine.begin() as db:
        db.exec_driver_sql(
            """INSERT INTO outbox VALUES ('e1', 'Order', '7', 'Paid', '{"sum": 1.5}',
            '1970-01-01 00:00:01.5'), ('e2', 'Order', '7', 'Deleted', NULL, NULL)"""
        )
    engine.dispose()
    importer.bridge.call("relay", "--until-caught-up")

    records = [(r, dict(r.headers)) for r in TopicReader(kafka.bootstrap_servers, f"{app}.").read()]
    assert [(r.key, r.value, headers["id"], headers["eventType"]) for r, headers in records] == [
        (b"7", b'{"payload":{"sum":1.5},"at":1500000}', b"e1", b"Paid"),
        (b"7", None, b"e2", b"Deleted"),
    ]
    tailed = importer.bridge.call("tail", "Order", "--from-beginning", "--limit", "2")
    assert [line.split()[-1] for line in tailed.splitlines()] == ['{"sum":1.5}', "null"]
    assert importer.bridge.verify()["rows"] == 2
