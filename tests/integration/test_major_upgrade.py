"""The documented procedure for `pg_upgrade` loses no event, and refuses where it could."""

import json
from contextlib import contextmanager

import psycopg
import pytest
from sqlalchemy import make_url
from sqlalchemy.exc import IntegrityError

from tests.hostile.relays import Relay
from tests.integration.cleaning import left_by_clean_up
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import PolledOutbox
from tests.integration.standby import primary_server, upgraded
from tests.services.conda import CondaPackage
from tests.waiting import wait_until

_SEAL = ("cursors", "seal", "--yes")
_REANCHOR = ("cursors", "reanchor", "--same-history", "--yes")
_NUMBERED = {"layout": "actor-ts", "table": "events"}
_EVENTS = (
    "CREATE TABLE events (persistence_id text, sequence_nr bigint, payload text NOT NULL, "
    "tags text, timestamp bigint NOT NULL, PRIMARY KEY (persistence_id, sequence_nr))"
)
_MESSAGES = {
    "layout": "custom",
    "message_prefix": "outbox",
    "columns": {
        "persistence_id": '$."key"',
        "payload": '$."body"',
        "event_id": '$."id"',
        "tags_column": '$."topic"',
    },
}
_SUPERUSER = ("--accept-loss-from", "postgres")
_GRANTS = (
    "SELECT grantee::regrole::text, privilege_type, is_grantable FROM pg_database, "
    "aclexplode(coalesce(datacl, acldefault('d', datdba))) WHERE datname = current_database() "
    "ORDER BY 1, 2"
)
_JOURNALS = {
    "snapshot": {"ordering": "snapshot"},
    "wal": {},
    "numbered": _NUMBERED | {"start": "now", "more": {"relay": {"shards": 2}}, "partitions": 2},
    "messages": _MESSAGES,
}


@pytest.fixture
def stage(tmp_path, database_url, kafka, app):
    return OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)


def _refused(stage, command, words):
    ended = stage.bridge.end_of_call(*command)
    assert (ended.code, words in ended.err) == (6, True), ended
    return ended.err


def _require_named_as_sealed(stage, *command):
    ended = stage.bridge.end_of_call(*command)
    printed = ended.out + ended.err
    assert ended.code != 0, ended
    assert "sealed for an upgrade" in printed, ended
    assert "run `pg_upgrade` first" in printed, ended
    assert "restored" not in printed, ended


def _as(role, url):
    return make_url(url).set(username=role).render_as_string(hide_password=False)


@contextmanager
def _emitting(url, number):
    """Write a message as the application, and commit it after the block."""
    content = {"id": f"a{number}", "key": "a", "topic": "order", "body": {"n": number}}
    with psycopg.connect(_as("shop", url)) as conn:
        conn.execute("SELECT pg_logical_emit_message(true, 'outbox', %s)", [json.dumps(content)])
        yield


def _emit(url, number):
    with _emitting(url, number):
        pass


def _require_locked_out(url):
    with pytest.raises(psycopg.OperationalError, match="CONNECT privilege"):
        _emit(url, 0)


def _write(stage, number):
    """Commit an event in each journal. The outbox deletes it, and `events` its predecessor."""
    stage.write("a", number, delete=True)
    stage.sql(
        "INSERT INTO events VALUES ('a', :n, :payload, 'order', 1)",
        "DELETE FROM events WHERE sequence_nr < :n",
        n=number,
        payload=f'{{"n": {number}}}',
    )
    _emit(stage.url, number)


@pytest.mark.stores
@pytest.mark.parametrize("version", ["15", pytest.param("17", marks=pytest.mark.slow)])
def test_no_event_is_lost_in_an_upgrade_to_version_18(tmp_path, kafka, app, monkeypatch, version):
    # Both from conda-forge: Debian's 15.20 writes a column option that the older 18.6 rejects.
    monkeypatch.setenv("BRIDGE_TEST_POSTGRES_VERSION", version)
    newest = CondaPackage("postgresql", "18", public=True).program("postgres").parent

    def journals(url):
        for name, keys in _JOURNALS.items():
            (tmp_path / name).mkdir(exist_ok=True)
            one = OutboxStage(tmp_path / name, url, kafka.bootstrap_servers, f"{app}-{name}")
            one.configure(**keys)
            yield one

    with primary_server() as server:
        url = server.create_database()
        snapshot, *logs = old = list(journals(url))
        snapshot.create_outbox()
        snapshot.sql(_EVENTS, "CREATE ROLE shop LOGIN")
        grants = snapshot.sql(_GRANTS)
        for one in old:
            one.bridge.call("init")
        _write(snapshot, 1)
        snapshot.drain()
        _write(snapshot, 2)
        _write(snapshot, 3)  # these two wait in bridge's outbox throughout the upgrade
        for one in logs:
            one.drain()
        for one in old:
            one.bridge.call(*_SEAL, *_SUPERUSER)
        _require_locked_out(url)
        with upgraded(server, newest) as successor:
            new = list(journals(successor.url(url.rpartition("/")[2])))
            with pytest.raises(IntegrityError, match="bridge_sealed_"):
                _write(new[0], 4)
            _require_locked_out(new[0].url)
            for one in new:
                one.bridge.call("init")
                one.bridge.call(*_REANCHOR)
            assert new[0].sql(_GRANTS) == grants
            _write(new[0], 4)
            _write(new[0], 5)
            for one in new:
                one.drain()
                assert one.values() == {"a": [1, 2, 3, 4, 5]}
                one.bridge.verify()


def test_rows_without_a_time_are_the_same_history_after_their_copies_are_purged(stage):
    stage.create_outbox()
    stage.configure(ordering="snapshot", start="now")
    stage.bridge.call("init")
    stage.drain()
    stage.write("a", 1, 2)
    with Relay(stage.bridge) as relay:
        copies = "SELECT 1 FROM bridge_public_outbox.bridge_outbox"
        wait_until(lambda: not stage.sql(copies), 60, "the copies are purged")
        relay.terminate()
    stage.bridge.call(*_REANCHOR)
    stage.sql("UPDATE outbox SET type = 'Other'")
    _refused(stage, _REANCHOR, "not the same history")


def test_a_seal_needs_every_event_published_and_can_be_called_off(stage):
    stage.create_outbox()
    stage.configure()
    stage.bridge.call("init")
    _refused(stage, _SEAL, "without a cursor")
    stage.drain()
    stage.write("a", 1, delete=True)
    _refused(stage, _SEAL, "events that no relay has published")
    stage.write("a", 2, delete=True)
    with Relay(stage.bridge) as relay:
        wait_until(lambda: stage.values() == {"a": [1, 2]}, 60, "both are published")
        stage.bridge.call("pause")
        stage.bridge.call(*_SEAL)
        stage.bridge.call(*_SEAL)
        _refused(stage, _REANCHOR, "run `bridge init`")
        _require_named_as_sealed(stage, "check", "--connect")
        _require_named_as_sealed(stage, "status")
        stage.bridge.call("init")
        _require_named_as_sealed(stage, "check", "--connect")
        assert "unsealed" in stage.bridge.call(*_REANCHOR)
        stage.write("a", 3, delete=True)
        stage.bridge.call("resume")
        wait_until(lambda: stage.values() == {"a": [1, 2, 3]}, 60, "the relay goes on")
        relay.check_alive()


def test_the_clean_up_keeps_its_proof_through_two_seals(tmp_path, database_url, kafka, app):
    outbox = PolledOutbox(tmp_path, database_url, kafka.bootstrap_servers, app)
    outbox.configure_for(log=True, delete_after_ms=86_400_000)
    outbox.add("backfill")
    outbox.bridge.call("init")
    for key in ("first", "second"):
        outbox.add(key, f"changed after {key}")
        outbox.drain()
        outbox.sql("UPDATE outbox SET body = 'other' WHERE message_key LIKE 'changed%'")
        outbox.bridge.call(*_SEAL)
        outbox.bridge.call("init")
        outbox.bridge.call(*_REANCHOR)
    outbox.configure_for(log=True, delete_after_ms=0)
    assert left_by_clean_up(outbox) == ["changed after first", "changed after second"]
    assert outbox.consumed() == outbox.written


def test_a_row_that_commits_while_the_seal_waits_for_its_lock_undoes_the_seal(stage):
    stage.create_outbox()
    stage.configure()
    stage.bridge.call("init")
    stage.drain()
    waits = "SELECT 1 FROM pg_locks WHERE relation = 'outbox'::regclass AND NOT granted"
    with stage.engine.connect() as writer:
        writer.exec_driver_sql("INSERT INTO outbox VALUES (gen_random_uuid(), 'o', 'a', 'T', '{}')")
        with Relay(stage.bridge, *_SEAL) as command:
            wait_until(lambda: command.check_alive() or stage.sql(waits), 60, "the command waits")
            writer.commit()
            assert command.wait(60) == 6
    stage.write("a", 2)


@pytest.mark.parametrize("fault", ["no seal", "removed seal", "new table"])
def test_a_new_slot_is_refused_if_rows_may_have_been_written_before_it(stage, fault):
    stage.create_outbox("outbox_a")
    stage.configure(table="outbox_*")
    stage.bridge.call("init")
    stage.drain()
    if fault == "no seal":
        stage.sql(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots "
            "WHERE database = current_database() AND NOT temporary"
        )
    else:
        stage.bridge.call(*_SEAL)
    sealed = "SELECT conname FROM pg_constraint WHERE conname LIKE 'bridge_sealed%'"
    if fault == "removed seal":
        stage.sql(f"ALTER TABLE outbox_a DROP CONSTRAINT {stage.sql(sealed)[0][0]}")
    elif fault == "new table":
        stage.create_outbox("outbox_b")
    stage.bridge.call("init")
    assert "add --same-history" not in _refused(stage, _REANCHOR, "without --same-history")
    if fault == "new table":
        stage.bridge.call("uninstall")
        assert stage.sql(sealed) == []


def test_a_seal_names_the_privilege_that_ends_a_relays_hold_on_the_slot(
    tmp_path, private_postgres, kafka, app
):
    url = private_postgres({}).create_database()
    with psycopg.connect(url) as conn:
        conn.execute(
            "CREATE ROLE admin LOGIN REPLICATION; CREATE ROLE relay LOGIN REPLICATION;"
            f'ALTER DATABASE "{make_url(url).database}" OWNER TO admin'.encode()
        )
    stage = OutboxStage(tmp_path, _as("admin", url), kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.configure()
    stage.bridge.call("init", "--relay-role", "relay")
    held = "SELECT 1 FROM pg_replication_slots WHERE active AND NOT temporary"
    with Relay(stage.bridge.but_for("journals.orders.url", _as("relay", url), "relay")):
        stage.write("a", 1)
        wait_until(lambda: stage.values() == {"a": [1]} and stage.sql(held), 90, "it is held")
        refused = stage.bridge.end_of_call(*_SEAL)
        assert "`GRANT pg_signal_backend TO ROLE`" in refused.err, refused
        with psycopg.connect(url) as conn:
            conn.execute("GRANT pg_signal_backend TO admin")
        stage.bridge.call(*_SEAL)
        assert stage.sql(held) == []


@pytest.fixture
def managed(tmp_path, private_postgres, kafka, app):
    """Two journals of messages in the application's database. bridge's roles are no superusers."""
    url = private_postgres({}).create_database()
    database = f'DATABASE "{make_url(url).database}"'
    with psycopg.connect(url) as conn:
        conn.execute(
            "CREATE ROLE shop LOGIN;"
            "CREATE ROLE admin LOGIN REPLICATION IN ROLE shop, pg_signal_backend;"
            'CREATE ROLE "a %s reader" LOGIN; CREATE ROLE relay LOGIN REPLICATION;'
            f"ALTER {database} OWNER TO shop;"
            f'GRANT CONNECT ON {database} TO "a %s reader" WITH GRANT OPTION'.encode()
        )
    stages = []
    for name in "ab":
        (tmp_path / name).mkdir()
        one = OutboxStage(tmp_path / name, _as("admin", url), kafka.bootstrap_servers, app + name)
        one.configure(**_MESSAGES)
        one.bridge.call("init", "--relay-role", "relay")
        one.drain()
        stages.append(one)
    return stages


_SEAL_MESSAGES = (*_SEAL, "--accept-loss-from", "admin", *_SUPERUSER)


def test_a_seal_of_messages_keeps_writers_out_until_the_last_one_is_lifted(managed):
    first, second = managed
    url, grants = first.url, first.sql(_GRANTS)
    relay = first.bridge.but_for("journals.orders.url", _as("relay", url), "relay")
    not_owner = relay.end_of_call(*_SEAL_MESSAGES)
    assert (not_owner.code, "as shop" in not_owner.err) == (3, True), not_owner
    refusal = _refused(first, (*_SEAL, *_SUPERUSER), "cannot lock out the roles admin;")
    assert " ".join(_SEAL_MESSAGES[3:]) in " ".join(refusal.split())
    with psycopg.connect(url):
        _refused(first, _SEAL_MESSAGES, "role admin")
    with _emitting(url, 1):
        _refused(first, _SEAL_MESSAGES, "role shop")
    _refused(first, _SEAL_MESSAGES, "events that no relay has published")
    assert first.sql(_GRANTS) == grants
    second.drain()
    with Relay(relay) as running:
        wait_until(lambda: first.values() == {"a": [1]}, 60, "it is published")
        first.bridge.call("pause")
        for one in (first, first, second):
            one.bridge.call(*_SEAL_MESSAGES)
        with psycopg.connect(_as("postgres", url)) as conn:  # as the upgrade does
            conn.execute(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'relay'"
            )
        wait_until(lambda: "CONNECT privilege" in relay.log.read_text(), 60, "it is locked out")
        for one in managed:
            _require_locked_out(url)
            one.bridge.call("init")
            said = one.bridge.call(*_REANCHOR)
            assert "not checked: whether the roles admin, postgres wrote a message" in said
            assert "unsealed" in said
        assert first.sql(_GRANTS) == grants
        _emit(url, 2)
        first.bridge.call("resume")
        wait_until(lambda: first.values() == {"a": [1, 2]}, 60, "the relay goes on")
        running.check_alive()
    assert "reanchor" in first.bridge.end_of_call("verify", "--json").json["coverage"]["given_up"]


def test_a_lockout_that_was_opened_is_refused_and_still_undone(managed):
    first, second = managed
    grants = first.sql(_GRANTS)
    for one in managed:
        one.bridge.call(*_SEAL_MESSAGES)
    first.sql(f'GRANT CONNECT ON DATABASE "{make_url(first.url).database}" TO shop')
    first.bridge.call("init")
    assert "are lost" in _refused(first, _REANCHOR, "the roles shop can connect")
    _refused(first, ("cursors", "reanchor", "--yes"), "--drop-events")
    assert "they are lost" in first.bridge.call("cursors", "reanchor", "--yes", "--drop-events")
    second.bridge.call("uninstall")
    assert first.sql(_GRANTS) == grants
    assert first.sql("SELECT FROM pg_namespace WHERE nspname LIKE 'bridge_sealed%'") == []
