"""Debezium's column `tracingspancontext` in records, in the import and in a cut-over."""

import pytest

from bridge.admin.context import JournalContext
from bridge.core.model.rows import JournalRow
from bridge.records.formats.transforms import with_trace_headers
from bridge.records.topic_facts import TopicFacts
from tests.debezium.test_import import Importer
from tests.ops.cut_over.outbox import Outbox
from tests.services.mysql import READABLE_LOG
from tests.tracing.recording import TRACEPARENT

_COLUMN = "tracingspancontext"
_STORED = f"#Wed May 01 12:00:00 UTC 2024\ntracestate=a\\=b\\:c\ntraceparent={TRACEPARENT}\n"
_HEADERS = {"traceparent": TRACEPARENT, "tracestate": "a=b:c"}
_ROUTER = "transforms.route."
_CONNECTOR = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "database.hostname": "db.invalid",
    "database.user": "cdc",
    "database.dbname": "shop",
    "topic.prefix": "shop",
    "table.include.list": "public.outbox",
    "transforms": "route",
    f"{_ROUTER}type": "io.debezium.transforms.outbox.EventRouter",
}
_ONLY_TRACED = {f"{_ROUTER}tracing.with.context.field.only": "true"}
_TRANSFORM = {
    "transforms": "trace,route",
    "transforms.trace.type": "io.debezium.transforms.tracing.ActivateTracingSpan",
    "producer.override.interceptor.classes": (
        "io.debezium.tracing.DebeziumTracingProducerInterceptor"
    ),
}


@pytest.fixture
def logged_mariadb_url(mysql_database):
    return mysql_database("mariadb", **READABLE_LOG)


def _row(metadata):
    return JournalRow("7", 1, b"{}", ("order",), 1, "t", None, tuple(metadata.items()), ())


@pytest.mark.parametrize(
    ("stored", "headers"),
    [
        ({_COLUMN: _STORED}, _HEADERS),
        ({_COLUMN: _STORED.replace("\n", "\r\n")}, _HEADERS),
        ({_COLUMN: f"ce_id=1\n traceparent : {TRACEPARENT}"}, {"traceparent": TRACEPARENT}),
        ({_COLUMN: _STORED, "traceparent": "own"}, {"traceparent": "own"}),
        ({_COLUMN: "#traceparent=1\nuber-trace-id=1\ntracestate=a\n\0\\"}, {}),
        ({}, {}),
    ],
)
def test_the_properties_become_headers(stored, headers):
    assert dict(with_trace_headers(_COLUMN, _row(stored), keep_column=False).metadata) == headers


@pytest.mark.parametrize(
    ("options", "column"),
    [
        ({}, None),
        (_ONLY_TRACED, _COLUMN),
        ({f"{_ROUTER}tracing.span.context.field": "span"}, "span"),
        (_TRANSFORM, _COLUMN),
        (_TRANSFORM | {"transforms.trace.tracing.span.context.field": "span"}, "span"),
    ],
)
def test_the_import_takes_the_column_from_the_options(tmp_path, options, column):
    journal = Importer(tmp_path).config(_CONNECTOR | options).journals["outbox"]
    assert journal.columns.trace_context == column
    assert journal.effective_layout.headers == (("id", column) if column else ("id",))


def test_the_import_refuses_other_interceptors(tmp_path):
    option = "producer.override.interceptor.classes"
    options = {option: f"com.example.Masking,{_TRANSFORM[option]}"}
    assert Importer(tmp_path).obstacles(_CONNECTOR | options) == [option]


def test_a_placed_column_is_still_published(tmp_path):
    placed = {f"{_ROUTER}table.fields.additional.placement": f"{_COLUMN}:header:span"}
    config = Importer(tmp_path).config(_CONNECTOR | _ONLY_TRACED | placed)
    topic = TopicFacts("outbox.event.order", "", 1, 10**6, -1, 0, 0, append_time=True)
    encoder = JournalContext(config, "outbox").encoder(None, late=True)
    [encoded] = encoder.encode([_row({"id": "e1", _COLUMN: _STORED})], {topic.name: topic}, 0)
    assert dict(encoded.records[0].headers).items() >= (_HEADERS | {"span": _STORED}).items()


@pytest.mark.parametrize(
    ("fixture", "reading", "record_format"),
    [
        pytest.param("database_url", {}, "debezium"),
        pytest.param("database_url", {"ordering": "wal"}, "raw", marks=pytest.mark.slow),
        pytest.param(
            "logged_mariadb_url", {"ordering": "binlog"}, "debezium", marks=pytest.mark.slow
        ),
        pytest.param("logged_mariadb_url", {}, "raw", marks=pytest.mark.slow),
    ],
)
def test_traces_survive_a_cut_over(request, fixture, reading, record_format, tmp_path, kafka, app):
    url = request.getfixturevalue(fixture)
    outbox = Outbox(tmp_path, url, kafka.bootstrap_servers, app, keeps_rows=True)
    on_postgres = fixture == "database_url"
    with outbox.engine.begin() as db:
        default = _STORED if on_postgres else _STORED.replace("\\", "\\\\")
        db.exec_driver_sql(f"ALTER TABLE outbox ADD {_COLUMN} varchar(256) DEFAULT '{default}'")
    if on_postgres:
        (folder := tmp_path / "import").mkdir()
        for options, column in ({}, None), (_ONLY_TRACED, _COLUMN):
            imported = Importer(folder).config(_CONNECTOR | options, "--database-url", url)
            assert imported.journals["outbox"].columns.trace_context == column

    def with_own_span(event):
        own = TRACEPARENT.replace("00f067aa", "11111111")
        return {"headers": _HEADERS | {"traceparent": own, "id": event.id}}

    def install(**columns):
        journal = reading | {"columns": {"id": "n"} | columns}
        outbox.configure(journal, records={"format": record_format})
        if columns:  # as the hint says
            outbox.bridge.call("uninstall", "--drop-events")
        outbox.bridge.call("init")
        outbox.connector_publishes(outbox.write("ad"), rewrite=with_own_span)

    install()
    assert f"set `columns.trace_context: {_COLUMN}`" in outbox.refusal()
    install(trace_context=_COLUMN)
    outbox.counts()
    outbox.write("ad" * 20)
    assert outbox.drain().code == 0
    outbox.assert_delivered()
    found = [{name: value.decode() for name, value in one.headers()} for one in outbox.consumed()]
    assert sum(one.items() >= _HEADERS.items() and _COLUMN not in one for one in found) == 40
    outbox.bridge.call("verify")
