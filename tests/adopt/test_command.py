"""From an existing table to records in a topic, on real servers."""

import json
import re
import sqlite3
import uuid
from contextlib import closing

import pytest
from ruamel.yaml import YAML
from sqlalchemy import make_url

from bridge.config import Config
from tests.integration.outbox_stage import OutboxStage
from tests.services.mysql import READABLE_LOG

PASSWORD = "s3cr@t/pw"
_TABLE = (
    "CREATE TABLE outbox_messages (id serial PRIMARY KEY, order_id varchar(40) NOT NULL, "
    "event_type varchar(40) NOT NULL, payload json NOT NULL, headers json, "
    "created_at timestamp NOT NULL DEFAULT now(), processed_at timestamp NULL)"
)
_INSERT = (
    "INSERT INTO outbox_messages (order_id, event_type, payload, headers) "
    """VALUES ('o-1', 'Placed', '{{"n": {}}}', '{{"trace": "t-1"}}')"""
)


@pytest.fixture(params=["postgresql", "mariadb"])
def url(request, mysql_database):
    if request.param == "postgresql":
        return request.getfixturevalue("database_url")
    return mysql_database("mariadb", **READABLE_LOG)


@pytest.fixture
def stage(url, tmp_path, kafka, app):
    return OutboxStage(tmp_path, url, kafka.bootstrap_servers, app)


@pytest.fixture
def role(stage, monkeypatch):
    """Return the URL of a role that may only select."""
    name, parsed = f"r{uuid.uuid4().hex[:12]}", make_url(stage.url)
    stage.sql(_TABLE, _INSERT.format(1))
    if stage.is_postgres:
        stage.sql(f"CREATE ROLE {name} LOGIN PASSWORD '{PASSWORD}'")
    else:
        stage.sql(f"CREATE USER {name} IDENTIFIED BY '{PASSWORD}'")
    stage.sql(f"GRANT SELECT ON outbox_messages TO {name}")
    monkeypatch.setenv("DB_PASSWORD", PASSWORD)
    return parsed.set(username=name, password=PASSWORD).render_as_string(hide_password=False)


def discover(stage, *options, url=None):
    arguments = (url or stage.url, "--bootstrap-servers", stage.servers, "--app", stage.app)
    ended = stage.bridge.end_of_call("discover", *arguments, *options)
    assert "s3cr" not in ended.out + ended.err
    stage.bridge.config.write_text(ended.out)
    stage.discovered = ended
    return ended


def relay(stage):
    """Publish an old row and a new one, and compare the first record with the sample."""
    stage.bridge.call("init")
    stage.sql(_INSERT.format(2))
    stage.drain()
    assert stage.values() == {"o-1": [1, 2]}
    record = stage.records()[0]
    shown = stage.discovered.err.partition("Sample record:")[2]
    sample = dict(re.findall(r"^  (\w+): (.*)", shown, re.MULTILINE))
    assert not re.search(r"\b(o-1|t-1|Placed)\b", stage.discovered.out)
    headers = {name: value.decode() for name, value in record.headers}
    own = [f"{name}={headers[name]}" for name in headers if not re.match("ce_|bridge_", name)]
    assert sample == {
        "topic": record.topic,
        "key": record.key.decode(),
        "type": headers["ce_type"],
        "headers": ", ".join([*own, "ce_*"]),
        "value": record.value.decode(),
    }


@pytest.mark.slow_cases("postgresql")
def test_the_unedited_output_relays_the_table(stage):
    stage.sql("CREATE TABLE orders (id int PRIMARY KEY, status text, data json)")
    stage.sql(_TABLE, _INSERT.format(1))
    found = discover(stage)
    assert (found.code, "sent: processed_at # UNSURE" in found.out) == (0, True), found
    assert re.search(r"(?m)^Check the values that the file marks as UNSURE: .*\bsent\b", found.err)
    comments = re.findall(r"# (?:UNSURE: |guess: )?(.+)", found.out)
    assert [comment for comment in comments if comment in found.err] == []  # each is said once
    assert f"ordering: {stage.log_ordering}" in found.out
    relay(stage)
    checks = stage.bridge.end_of_call("check", "--connect", "--json").json["checks"]
    assert [check for check in checks if check["level"] in ("warning", "error")] == []
    assert "--table" not in discover(stage).out  # bridge's own tables are no candidates


@pytest.mark.slow_cases("mariadb")
def test_the_printed_grants_are_enough(stage, role):
    found = discover(stage, url=role)
    assert (found.code, "database-privilege" in found.err) == (3, True), found
    assert "${DB_PASSWORD}" in found.out
    if not stage.is_postgres:  # which trusts every local login
        assert "database-login" in discover(stage, url=role.replace("pw@", "wrong@")).err
    stage.sql(*re.findall(r"^  ((?:GRANT|ALTER) .*);$", found.err, re.MULTILINE))
    assert discover(stage, url=role).code == 0
    relay(stage)


@pytest.mark.parametrize("url", ["postgresql"], indirect=True)
def test_a_role_that_may_not_replicate_gets_a_trigger(stage, role):
    name, database = make_url(role).username, make_url(role).database
    stage.sql(f"ALTER TABLE outbox_messages OWNER TO {name}")
    stage.sql(f"GRANT CREATE ON DATABASE {database} TO {name}")
    found = discover(stage, url=role)
    assert (found.code, "install: outbox" in found.out) == (0, True), found
    assert f"ALTER ROLE {name} REPLICATION;" in found.err
    relay(stage)


@pytest.mark.parametrize("url", ["postgresql"], indirect=True)
def test_a_schema_for_each_tenant_becomes_one_journal(stage):
    for tenant in ("a", "b"):
        stage.sql(f"CREATE SCHEMA t_{tenant}", f"SET search_path = t_{tenant}", _TABLE)
    stage.sql("SET search_path = t_b", _INSERT.format(1))
    assert f"topic: {stage.app}.t_b" in discover(stage).err
    stage.bridge.call("init")
    stage.sql("SET search_path = t_a", _INSERT.format(2))
    stage.drain()
    assert {one.topic for one in stage.records()} == {f"{stage.app}.t_a", f"{stage.app}.t_b"}


def test_usual_mistakes(stage):
    def refused(*options, url=None):
        ended = discover(stage, *options, url=url)
        assert (ended.code in (2, 3), ended.out) == (True, ""), ended
        return ended.err

    assert "sees no table" in refused()
    stage.sql("CREATE TABLE orders (id int PRIMARY KEY)")
    assert re.search("no journal or outbox table.*--table.*orders", refused(), re.DOTALL)
    assert "table outbx was not found" in refused("--table", "outbx")
    assert "no column looks like a payload" in refused("--table", "orders")
    stage.sql("CREATE TABLE outbox (id serial, payload json)", "INSERT INTO outbox (id) VALUES (1)")
    parked = discover(stage)
    assert (parked.code, "1 of 1 sampled row would be parked" in parked.err) == (3, True), parked
    assert "not a valid name" in refused("--app", "My App")
    parsed = make_url(stage.url)
    stranger = parsed.set(username="nobody", password=PASSWORD).render_as_string(False)
    assert "database-login" in refused(url=stranger)
    assert "percent-encode" in refused(url=stranger.replace("%40", "@"))
    assert "database-unknown" in refused(url=parsed.set(database="nope").render_as_string(False))


def test_an_empty_table_with_odd_names_and_helm_values(stage):
    quote = stage.engine.dialect.identifier_preparer.quote_identifier
    name, odd = quote("Outbox %s :x; --"), quote("a%b :c {d}")
    with stage.engine.begin() as conn:
        conn.exec_driver_sql(f"CREATE TABLE {name} (id serial, payload json, {odd} text)", ())
    found = discover(stage, "--helm")
    assert (found.code, "no row was read" in found.err) == (0, True), found
    values = YAML(typ="safe").load(found.out)
    journal = values["config"]["journals"]["outbox"]
    assert journal.pop("url_file") == f"/etc/bridge/secrets/{values['secretMounts'][0]}/url"
    journal["url"] = stage.url
    assert Config.model_validate(values["config"]).journals["outbox"].table == "Outbox %s :x; --"
    with stage.engine.begin() as conn:
        conn.exec_driver_sql(f"INSERT INTO {name} (payload) VALUES (%s)", (json.dumps({"n": 1}),))
    assert 'value: {"n": 1}' in discover(stage).err


def test_sqlite(tmp_path, kafka, app):
    file = tmp_path / "shop.db"
    stage = OutboxStage(tmp_path, "mysql://unused/unused", kafka.bootstrap_servers, app)
    assert (discover(stage, url=f"sqlite:///{file}").code, file.exists()) == (3, False)
    with closing(sqlite3.connect(file)) as conn:
        conn.executescript(
            "CREATE TABLE events (id INTEGER PRIMARY KEY, stream_id TEXT NOT NULL, type TEXT, "
            "version INTEGER NOT NULL, data TEXT, UNIQUE (stream_id, version));"
            """INSERT INTO events VALUES (1, 'o-1', 'Placed', 1, '{"n": 1}')"""
        )
    assert discover(stage, url=f"sqlite:///{file}").code == 0
    stage.bridge.call("init")
    stage.drain()
    assert stage.values() == {"o-1": [1]}


@pytest.mark.parametrize("url", ["postgresql"], indirect=True)
def test_tenants_with_equal_ids_stay_apart_and_their_archives_stay_out(stage):
    for tenant in ("a", "b"):
        stage.sql(f"CREATE SCHEMA t_{tenant}", f"SET search_path = t_{tenant}", _TABLE)
        table = f"t_{tenant}.outbox_messages"
        stage.sql(f"ALTER TABLE {table} ADD aggregate_type text NOT NULL DEFAULT 'order'")
        stage.sql(f"CREATE TABLE {table}_archive (LIKE {table})")
    stage.sql("SET search_path = t_a", _INSERT.format(1))
    assert "key: t_a/o-1" in discover(stage).err
    stage.bridge.call("init")
    stage.sql("SET search_path = t_b", _INSERT.format(1))
    stage.sql("INSERT INTO t_a.outbox_messages_archive SELECT * FROM t_a.outbox_messages")
    stage.drain()
    assert stage.values() == {"t_a/o-1": [1], "t_b/o-1": [1]}
    assert [dict(one.headers)["$schema"] for one in stage.records()] == [b"t_a", b"t_b"]


@pytest.mark.parametrize("url", ["postgresql"], indirect=True)
def test_a_row_that_its_mark_moves_to_another_partition_is_one_event(stage):
    stage.sql(
        _TABLE.replace(" PRIMARY KEY", "") + " PARTITION BY LIST ((processed_at IS NULL))",
        "CREATE TABLE waiting PARTITION OF outbox_messages FOR VALUES IN (true)",
        "CREATE TABLE done PARTITION OF outbox_messages DEFAULT",
    )
    assert "processed_at moves it to another partition" in discover(stage).out
    stage.bridge.call("init")
    stage.sql(_INSERT.format(1))
    stage.drain()
    stage.sql(_INSERT.format(2), "UPDATE outbox_messages SET processed_at = now()")
    stage.drain()
    assert stage.values() == {"o-1": [1, 2]}


@pytest.mark.parametrize("url", ["postgresql"], indirect=True)
def test_a_second_trial_starts_afresh_under_another_app(stage):
    stage.sql(_TABLE, _INSERT.format(1))
    discover(stage)
    relay(stage)
    stage.bridge.call("uninstall", "--drop-events")
    config, app = stage.bridge.config, f"{stage.app}-2"
    text = config.read_text().replace("persistence_id: order_id", "persistence_id: event_type")
    config.write_text(text.replace(f"app: {stage.app}", f"app: {app}"))
    stage.bridge.call("init")
    stage.drain()
    assert OutboxStage(config.parent, stage.url, stage.servers, app).values() == {"Placed": [1, 2]}


@pytest.mark.parametrize("url", ["postgresql"], indirect=True)
def test_a_sent_status_is_found_beyond_the_sampled_rows(stage):
    stage.sql(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload json NOT NULL, status text)",
        "INSERT INTO outbox SELECT n, '[]', CASE n WHEN 1 THEN 'SENT' ELSE 'NEW' END "
        "FROM generate_series(1, 50) n",
    )
    assert "sent: {status: SENT}" in discover(stage).out


@pytest.mark.parametrize("trigger", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_binary_key_is_published_as_text_or_else_as_hex(stage, trigger):
    kind = "bytea" if stage.is_postgres else "blob"
    stage.sql(f"CREATE TABLE outbox (id serial PRIMARY KEY, kafka_key {kind}, payload json)")
    invalid = (b"\xff\x01", b"\xc0\x80", b"\xe2\x82", b"\xf4\x90\x80\x80")
    keys = {text.encode(): text for text in ("o-1", "a\\b", "ü€😀")}
    keys |= {raw: raw.hex().upper() for raw in invalid}

    def write(number):
        for key in keys:
            insert = "INSERT INTO outbox (kafka_key, payload) VALUES (:key, :payload)"
            stage.sql(insert, key=key, payload=json.dumps({"n": number}))

    write(1)
    found = discover(stage)
    assert re.search("key_format: .* # UNSURE", found.out), found
    assert "key: F4908080" in found.err
    if trigger:
        stage.bridge.config.write_text(re.sub("ordering: .*", "install: outbox", found.out))
    stage.bridge.call("init")
    write(2)
    stage.drain()
    assert stage.values() == {key: [1, 2] for key in keys.values()}
    assert stage.bridge.verify()["records"] == 2 * len(keys)
