"""`bridge import debezium`."""

import io
import json
import re
from urllib.parse import unquote, urlsplit

import psycopg
import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from sqlalchemy import create_engine

from bridge.adopt.debezium_import.files import read_options
from bridge.config import load_config
from bridge.errors import ConfigError
from tests.debezium.comparison import JSON, ROUTER, STRING, converters, routing
from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge
from tests.services.debezium import outbox_connector

_SECRET = "s3cr3t/@"
_ROUTER = "transforms.route."
_CONFLUENT = "io.confluent.connect.avro.AvroConverter"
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

    def obstacles(self, document, *arguments):
        """Return the names that the refusal lists; none if there is none."""
        ended = self.run(document, *arguments)
        names = re.findall(r"^  (\S+): ", ended.err, re.M) if ended.code else []
        assert (ended.code, bool(ended.out)) == ((2, False) if names else (0, True)), ended.err
        return names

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
    assert "Accepted" not in ended.out + ended.err
    for assumption in ("worker's key.converter", "Column aggregateid", "DB_PASSWORD", "Kafka is"):
        assert assumption in ended.out
        assert assumption in ended.err


def test_every_obstacle_is_refused_without_its_value_until_it_is_accepted(importer):
    options = {
        "value.converter": "io.confluent.connect.protobuf.ProtobufConverter",
        "header.converter": "com.example.HeaderConverter",
        "producer.override.partitioner.class": "com.example.Partitioner",
        "column.mask.with.3.chars": "sales.events.payload",
        "skipped.operations": "c",
        "provide.transaction.metadata": True,
        "topic.creation.default.cleanup.policy": "compact",
        "transforms.mask.type": "org.apache.kafka.connect.transforms.MaskField$Value",
        f"{_ROUTER}route.topic.regex": "(?<routedByValue>.*)Event",
        f"{_ROUTER}table.field.event.schema.version": "version",
        f"{_ROUTER}table.fields.additional.placement": "type:envelope,shard:partition",
        "unknown": _SECRET,
    }
    connector = _POSTGRES | options | {"transforms": "route, mask"}
    assert importer.obstacles(connector) == sorted(options)
    accepted = [f"--accept={name}" for name in options]
    assert importer.obstacles(connector, *accepted[:-1]) == ["unknown"]
    assert importer.config(connector, *accepted).records.debezium.envelope == ("type",)
    report = importer.bridge.config.read_text().partition("# Assumed")[0]
    assert [name for name in options if f"- {name}" not in report] == []


def test_options_that_leave_the_records_alone_are_no_obstacle(importer):
    options = {
        "producer.override.sasl.jaas.config": f'Plain required password="{_SECRET}";',
        "errors.tolerance": "all",
        "decimal.handling.mode": "string",
        "time.precision.mode": "connect",
        "key.converter.schemas.enable": False,  # Kafka Connect ignores it without key.converter
        "transforms.unused.type": "org.apache.kafka.connect.transforms.MaskField$Value",
        f"{_ROUTER}table.field.payload": "no option of the router",
        f"{_ROUTER}table.op.invalid.behavior": "fatal",
    }
    assert (
        importer.config(_POSTGRES | options).model_dump() == importer.config(_POSTGRES).model_dump()
    )


def test_the_app_may_have_another_name(importer):
    assert importer.config(_POSTGRES | {"name": "shop"}, "--app=sales").app == "sales"


def test_without_a_snapshot_old_rows_stay_unpublished(importer):
    config = importer.config(_POSTGRES | {"snapshot.mode": "no_data"})
    assert config.journals["outbox"].start == "now"


def test_a_type_option_is_an_obstacle_unless_the_columns_rule_it_out(importer):
    options = {f"{_ROUTER}table.fields.additional.placement": "at:header"}
    connector = _POSTGRES | options | {"time.precision.mode": "connect"}
    assert importer.obstacles(connector) == ["time.precision.mode"]
    assert importer.obstacles(connector, "--column=at=timestamp") == ["time.precision.mode"]
    assert importer.obstacles(connector, "--column=at=integer") == []


def test_the_names_of_debezium_1(importer):
    old = {k: v for k, v in _POSTGRES.items() if k not in ("topic.prefix", "table.include.list")}
    old |= {
        "database.server.name": "my-shop",
        "table.whitelist": "sales.events",
        f"{_ROUTER}table.field.event.payload.id": "order_id",
        f"{_ROUTER}table.fields.additional.placement": "type:envelope",
    }
    config = importer.config(old)
    assert config.journals["outbox"].columns.persistence_id == ("order_id",)
    assert config.records.debezium.schema_name == "my_shop.sales.events"
    config = importer.config(old | {"topic.prefix": "my-shop"})  # later versions ignore the option
    assert config.journals["outbox"].columns.persistence_id == ("aggregateid",)
    assert config.records.debezium.schema_name == "my-shop.sales.events"
    unicode = old | {"schema.name.adjustment.mode": "avro_unicode"}
    assert importer.obstacles(unicode) == ["schema.name.adjustment.mode"]


@pytest.mark.parametrize(
    ("transform", "kind", "pattern", "negate", "obstacles"),
    [
        ("route", "TopicNameMatches", r"shop\.sales\.events", False, []),
        ("route", "TopicNameMatches", "__debezium-heartbeat.*", True, []),
        ("route", "RecordIsTombstone", "", True, []),
        ("route", "TopicNameMatches", ".*orders", False, [f"{_ROUTER}predicate"]),
        ("route", "HasHeaderKey", "", False, [f"{_ROUTER}predicate"]),
        ("drop", "TopicNameMatches", "__debezium-heartbeat.*", False, []),
        ("drop", "TopicNameMatches", ".*events", False, ["transforms.drop.type"]),
    ],
)
def test_predicates(importer, transform, kind, pattern, negate, obstacles):
    options = {
        "transforms": ",".join(dict.fromkeys([transform, "route"])),
        "transforms.drop.type": "org.apache.kafka.connect.transforms.Filter",
        f"transforms.{transform}.predicate": "p",
        f"transforms.{transform}.negate": negate,
        "predicates": "p",
        "predicates.p.type": f"org.apache.kafka.connect.transforms.predicates.{kind}",
        "predicates.p.pattern": pattern,
    }
    assert importer.obstacles(_POSTGRES | options) == obstacles


def test_many_tables_are_read_from_the_log(importer):
    options = {
        "table.include.list": r"tenant_.*\.outbox,public.heartbeat,public.signals",
        "heartbeat.action.query": "UPDATE heartbeat SET at = now()",
        "signal.data.collection": "public.signals",
    }
    journal = importer.config(_POSTGRES | options).journals["outbox"]
    assert (journal.schema_name, journal.table, journal.ordering) == ("tenant_*", "outbox", "wal")
    narrowed = _POSTGRES | options | {"schema.exclude.list": "tenant_test"}
    assert importer.obstacles(narrowed) == ["schema.exclude.list"]


def test_logical_messages(importer):
    connector = _POSTGRES | {
        "table.include.list": None,
        "message.prefix.include.list": "shop",
        "transforms": "decode,route",
        "transforms.decode.type": "io.debezium.connector.postgresql.transforms."
        "DecodeLogicalDecodingMessageContent",
    }
    assert importer.obstacles(connector) == ["column:payload"]
    journal = importer.config(connector, "--column=payload=text").journals["outbox"]
    assert (journal.message_prefix, journal.columns.payload) == ("shop", '$."payload"')
    assert "logical decoding messages" in importer.run(connector | {"transforms": "route"}).err


def _converter(name, settings):
    return (
        _POSTGRES
        | {"value.converter": name}
        | {f"value.converter.{k}": v for k, v in settings.items()}
    )


def test_the_registrys_login_becomes_variables(importer):
    variables = {"SCHEMA_REGISTRY_USER": "u", "SCHEMA_REGISTRY_PASSWORD": "p"}
    for settings in (
        {"schema.registry.url": "http://u:s3cr3t@registry.invalid"},
        {"schema.registry.url": "${env:URL}", "basic.auth.user.info": f"u:{_SECRET}"},
    ):
        connector = _converter(_CONFLUENT, settings | {"auto.register.schemas": False})
        config = importer.config(
            connector, SCHEMA_REGISTRY_URL="http://registry.invalid", **variables
        )
        found = config.schema_registry
        assert (found.url, found.username, found.read_password(), found.auto_register) == (
            "http://registry.invalid",
            "u",
            "p",
            False,
        )


@pytest.mark.parametrize(
    ("option", "usual", "other"),
    [
        ("value.subject.name.strategy", "io.x.TopicNameStrategy", "io.x.RecordNameStrategy"),
        ("use.latest.version", False, True),
        ("connect.meta.data", True, False),
        ("scrub.invalid.names", False, True),
        ("bearer.auth.token", None, _SECRET),
    ],
)
def test_options_of_confluents_converter(importer, option, usual, other):
    url = {"schema.registry.url": "http://registry.invalid"}
    assert importer.obstacles(_converter(_CONFLUENT, url | {option: usual})) == []
    refused = importer.obstacles(_converter(_CONFLUENT, url | {option: other}))
    assert refused == [f"value.converter.{option}"]


def test_only_apicurio_3_is_in_confluents_mode_by_default(importer):
    name, url = "io.apicurio.registry.utils.converter.AvroConverter", "http://r.invalid/apis"
    old, new = (_converter(name, {"apicurio.registry.url": f"{url}/registry/v{n}"}) for n in (2, 3))
    refused = [option.partition("registry.")[2] for option in importer.obstacles(old)]
    assert refused == ["as-confluent", "headers.enabled", "use-id"]
    assert importer.config(new).schema_registry.url == f"{url}/ccompat/v7"


def test_a_delegate_writes_what_is_not_bytes(importer):
    delegate = {"delegate.converter.type": JSON, "delegate.converter.type.schemas.enable": False}
    connector = _converter("io.debezium.converters.BinaryDataConverter", delegate)
    assert importer.config(connector).records.debezium.value_converter == "bytes"
    settings = importer.config(connector, "--column=payload=text").records.debezium
    assert settings.value_converter == "json"


def test_an_options_name_cannot_leave_its_comment(importer):
    assert (
        importer.config(_POSTGRES | {"x\nrelay: {shards: 3}": "1"}, "--accept=*").relay.shards == 1
    )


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


def test_properties_of_kafka_connect(importer):
    lines = [f"{name} = {value}".replace("\\", "\\\\") for name, value in _POSTGRES.items()]
    text = "\r\n".join(["# a comment \\", *lines, "name: sh\\", "    \\u006fp"])
    assert importer.config(text) == importer.config(_POSTGRES | {"name": "shop"})


def test_strimzi_resources(importer):
    def resource(name):
        options = "".join(f"    {k}: {v}\n" for k, v in list(_POSTGRES.items())[1:])
        return (
            f"kind: KafkaConnector\nmetadata:\n  name: {name}\n"
            "  labels: {strimzi.io/cluster: c}\n"
            f"spec:\n  class: {_POSTGRES['connector.class']}\n  config:\n{options}---\n"
        )

    worker = (
        f"kind: KafkaConnect\nmetadata: {{name: c}}\nspec: {{config: {{key.converter: {STRING}}}}}"
    )
    expected = importer.config(_POSTGRES | {"name": "a", "key.converter": STRING})
    assert importer.config(f"kind: Secret\n---\n{resource('a')}{worker}") == expected
    both = resource("a") + resource("b") + worker
    assert "choose one of 'a', 'b' with --connector" in importer.run(both).err
    assert importer.config(both, "--connector=a") == expected


def test_properties_of_debezium_server(importer):
    lines = [
        f"debezium.{'' if name.startswith('transforms') else 'source.'}{name}={value}"
        for name, value in _POSTGRES.items()
    ]
    lines += [
        "debezium.sink.type=kafka",
        "debezium.sink.kafka.producer.bootstrap.servers=kafka.invalid:9092",
        "debezium.sink.kafka.producer.key.serializer=org.apache.kafka.common.StringSerializer",
        "debezium.transforms.route.route.topic.replacement=$${routedByValue}.v1",
        "debezium.format.schemas.enable=false",
        "debezium.format.value.schemas.enable=true",
        "quarkus.log.level=INFO",
    ]
    equivalent = converters("json", "schemas", "json") | {
        "name": "shop",
        "producer.override.bootstrap.servers": "kafka.invalid:9092",
        f"{_ROUTER}route.topic.replacement": "${routedByValue}.v1",
    }
    assert importer.config("\n".join(lines)) == importer.config(_POSTGRES | equivalent)
    protobuf = "\n".join([*lines, "debezium.format.key=protobuf"])
    assert importer.obstacles(protobuf) == ["debezium.format.key"]


def _on(database_url, columns, options):
    """Create the connector's table, and return the connector."""
    with psycopg.connect(database_url) as connection:
        connection.execute(f'CREATE TABLE "Outbox" (id uuid, aggregatetype text, {columns})')
    return outbox_connector(database_url, options)


@pytest.mark.stores
def test_column_types_come_from_the_database(importer, database_url):
    placement = f"{ROUTER}table.fields.additional.placement"
    columns = "aggregateid int8 NOT NULL, payload jsonb, at timestamp(2) DEFAULT now(), sum numeric"
    connector = _on(database_url, columns, converters("schemas", "schemas"))
    connector |= {"database.hostname": "db.invalid", placement: "at:header"}
    here = f"--database-url={database_url}"

    config = importer.config(connector, here, "--column=aggregateid=bigint")
    journal, settings = config.journals["outbox"], config.records.debezium
    assert (journal.table, journal.columns.event_type) == ("Outbox", False)
    assert (settings.key_type, settings.column_types["at"]) == ("bigint not null", "timestamp(3)")
    ended = importer.run(connector, here, "--column=aggregateid=uuid")
    assert (ended.code, "in the database it is bigint not null" in ended.err) == (2, True)
    unfit = connector | {placement: "at:envelope,sum:header,other:header"}
    assert importer.obstacles(unfit, here) == ["column:at", "column:sum", placement]


@pytest.mark.stores
def test_the_workers_converters_are_recognised(importer, database_url, kafka, app):
    options = routing(app) | {f"{ROUTER}table.expand.json.payload": "true"}
    connector = _on(database_url, "aggregateid text, payload json", options)
    brokers = f"--bootstrap-servers={kafka.bootstrap_servers}"
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
    admin.create_topics([NewTopic(f"{app}.order", 1, 1)])[f"{app}.order"].result()

    def recognised(key, value, headers, *arguments):
        producer.produce(f"{app}.order", value, key, headers=headers)
        assert producer.flush(60) == 0
        found = importer.config(connector, brokers, *arguments).records.debezium
        return found.key_converter, found.value_converter, found.header_converter

    assumed = ("json-schemas", "json-schemas", "string")
    assert recognised(b"7", b"another service's", {}) == assumed
    assert "no recent record" in importer.bridge.config.read_text()
    assert recognised(b"7", b'{"total":7}', {"id": b'"e1"'}) == ("string", "json", "json")
    assert recognised(b"7", b'{"total":7}', {"id": b'"e2"'}, "--offline") == assumed
    assert recognised(b'"7"', b'{"total":7}', {"id": b'"e3"'}) == ("json-schemas", "json", "json")
    assert "disagree" in importer.bridge.config.read_text()


@pytest.mark.stores
def test_a_database_that_cannot_be_read_is_reported(importer, database_url, kafka):
    connector = outbox_connector(f"{database_url}_gone", converters("json", "json", "string"))
    ended = importer.run(connector, f"--bootstrap-servers={kafka.bootstrap_servers}")
    assert ended.code == 0, ended.err
    assert "The database was not read" in ended.err
    assert "Column aggregateid is text not null" in ended.err


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le"])
@pytest.mark.parametrize(
    "text",
    [
        "connector.class=x\r\nname = Zürich\r\nport: 0\\\r\n  123\r\n",
        "name Zürich\rconnector.class x\rport 0123\r",
        "connector.class: x\r\nname: Zürich\r\nport: 0123\r\nempty:\r\n---\r\n",
        '{"connector.class": "x", "name": "Zürich", "port": "0123"}',
    ],
    ids=["properties", "properties with spaces", "yaml", "json"],
)
def test_each_format_is_read_in_each_encoding(text, encoding):
    options = read_options(io.BytesIO(text.encode(encoding)), None)
    assert options == {"connector.class": "x", "name": "Zürich", "port": "0123"}


def test_a_file_in_another_encoding_is_not_guessed():
    with pytest.raises(ConfigError, match="unreadable character at offset 24") as refusal:
        read_options(io.BytesIO("connector.class=x\nname=Zürich".encode("latin-1")), None)
    assert refusal.value.hint == "save it as UTF-8"


def test_an_escaped_surrogate_pair_in_properties_is_one_character():
    file = io.BytesIO(b"connector.class=x\nname=\\uD83D\\uDE00\\u00e9")
    assert read_options(file, None)["name"] == "\N{GRINNING FACE}é"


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
        (f"database.password={_SECRET}", (), "no connector.class"),
        (f'{{"database.password": {_SECRET}', (), "not JSON (line 1, column 23)"),
        (f"a: b\npassword: [{_SECRET}", (), "line 2: not YAML"),
        (f"a: b\nc: {_SECRET}\nc: d", (), "line 3, c: duplicate key, first on line 2"),
        ("name: {{ .Release.Name }}", (), "render the template first"),
        (f"connector.class=x\npassword=\\u{_SECRET}", (), "write a backslash as \\\\"),
        ("a: &a [*a]", (), "an alias points to its own parent"),
        ("a: " + "[" * 101 + "]" * 101, (), "limit of 100 levels"),
        (
            "debezium.source.connector.class=x\ndebezium.sink.type=redis",
            (),
            "sink.type is not kafka",
        ),
        (_converter(_CONFLUENT, {}), (), "value.converter.schema.registry.url is missing"),
        (_POSTGRES | {"table.include.list": "a.b,a.c"}, (), "names 2 tables"),
        (
            _POSTGRES | {f"{_ROUTER}route.topic.replacement": "${STAGE}.x"},
            (),
            "refers to a variable",
        ),
        (_POSTGRES, ("--offline", "--database-url=x"), "conflicts"),
        (_POSTGRES, ("--database-url=x",), "--database-url: "),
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
    assert ended.code == 0, ended.err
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
