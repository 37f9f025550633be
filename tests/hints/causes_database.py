"""Causes in the database, and in the journal's configuration."""

import re
import socket

from sqlalchemy import make_url

from tests.hints.table import COMMANDS, stops_with
from tests.integration.backups import dump, restore
from tests.integration.standby import standby_of, upgraded


def _change_url(scene, **parts):
    """Change the configured URL, and return the action that corrects it."""
    scene.set(url=make_url(scene.url).set(**parts).render_as_string(hide_password=False))
    return lambda: scene.set(url=scene.url)


@stops_with("config")
def misspelt_key(scene):
    scene.begin()
    scene.set("relay", shard=1)

    def correct():
        assert '"shards"' in scene.run_commands(scene.hint)
        scene.set("relay", shards=scene.more["relay"].pop("shard"))

    return {"lists every key": correct}


@stops_with("service-port")
def port_in_use(scene):
    scene.begin()
    other = scene.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    scene.set("service", host="127.0.0.1", port=other.getsockname()[1])
    return {"give each process on a machine its own port": other.close}


@stops_with("database-login", "trigger gaps")
def unknown_user(scene):
    scene.begin()
    return {"check the user": _change_url(scene, username="nobody", password="wrong")}


@stops_with("database-tls")
def server_without_tls(scene):
    scene.begin()
    return {"that the server offers TLS": _change_url(scene, query={"sslmode": "require"})}


@stops_with("database-host")
def misspelt_host(scene):
    """The resolver refuses this name without asking a server."""
    scene.bridge.call("init")
    return {"correct it in the URL": _change_url(scene, host="-localhost")}


@stops_with("database-unknown", "trigger gaps")
def misspelt_database(scene):
    scene.begin()
    return {"correct the database in the URL": _change_url(scene, database="absent")}


@stops_with("database-privilege", "trigger wal", servers="own database")
def role_without_privileges(scene):
    scene.begin()
    scene.sql("CREATE ROLE relay LOGIN REPLICATION")
    as_owner = _change_url(scene, username="relay")

    def grant():
        as_owner()
        scene.run_commands(scene.hint.replace("ROLE", "relay"))
        _change_url(scene, username="relay")

    return {"as a user that may grant it": grant}


@stops_with("database-not-primary", servers="own database")
def standby(scene):
    scene.bridge.call("init")
    replica = scene.stack.enter_context(standby_of(scene.server))
    return {"primary": _change_url(scene, port=replica.server.port)}


@stops_with("journal-unfit", "wal", servers="own database")
def too_few_slots(scene):
    def restart_with(slots):
        scene.alter_system("max_replication_slots", slots)
        scene.server.stop()
        scene.server.start()

    scene.begin()
    restart_with(1)
    return {"raise max_replication_slots": lambda: restart_with(10)}


@stops_with("database-settings", "gtids")
def gtids_being_turned_off(scene):
    def turn_on():
        scene.sql("SET GLOBAL gtid_mode = ON")

    scene.begin()
    scene.relay = scene.start()
    scene.await_events(scene.relay)
    scene.stack.callback(turn_on)
    scene.sql("SET GLOBAL gtid_mode = ON_PERMISSIVE")
    scene.add("gone", delete=True)
    return {"set it to ON": turn_on}


@stops_with("database-standbys", "wal", servers="own database")
def stopped_standby(scene):
    replica = scene.stack.enter_context(standby_of(scene.server))
    scene.set(durability={"standbys": 1}, accept_risks=["standby-without-slot"])
    scene.begin()
    replica.server.stop()
    scene.add()
    return {"bring the standbys back": replica.server.start}


@stops_with("setup", "sqlite+store")
def file_uri(scene):
    scene.begin()
    scene.set(url=scene.url.replace(":///", ":///file:"))
    return {"write sqlite:////absolute/path": lambda: scene.set(url=scene.url)}


@stops_with("event-unreadable", "mongodb")
def document_without_an_entity(scene):
    scene.bridge.call("init")
    scene.add("b")
    scene.events.update_one({}, {"$rename": {"persistenceId": "id"}})
    return {"fix it": lambda: scene.events.update_one({}, {"$rename": {"id": "persistenceId"}})}


@stops_with("unsupported", "wal")
def pooler_without_replication(scene):
    scene.begin()
    scene.set(url=scene.fixture("pooled_url"))
    return {"point the journal's url at the server": lambda: scene.set(url=scene.url)}


@stops_with("database-unavailable", servers="own database")
def stopped_database(scene):
    scene.begin()
    scene.server.stop()
    return {"check that the database is up": scene.server.start}


@stops_with("database-error", "sqlite+store")
def damaged_file(scene):
    scene.begin()
    file = scene.bridge.config.with_name("journal.db")
    backup = file.read_bytes()
    file.write_bytes(b"x" * len(backup))
    return {"restore it": lambda: file.write_bytes(backup)}


@stops_with("shard-stalled")
def query_that_hangs(scene):
    scene.begin()
    scene.set("relay", stall_ms=5000)
    scene.relay = scene.start()
    scene.await_events(scene.relay)
    blocker = scene.stack.enter_context(scene.engine.connect())
    blocker.exec_driver_sql("LOCK bridge_public_outbox.bridge_outbox")
    scene.sql("SELECT pg_current_xact_id()")
    return {"check the brokers and the database": blocker.close}


@stops_with("journal-unfit", "trigger wal gaps binlog sqlite+store")
def not_installed(scene):
    scene.add()


@stops_with("journal-unfit", "wal")
def renamed_table(scene):
    scene.begin()
    scene.add("gone", delete=True)
    scene.sql("ALTER TABLE outbox RENAME TO other")
    return {"rename it back": lambda: scene.sql("ALTER TABLE other RENAME TO outbox")}


@stops_with("journal-unfit", "trigger trigger+now trigger+store gaps gaps+store")
@stops_with("journal-unfit", "sqlite+store", in_ci="sqlite+store")
def dropped_trigger(scene):
    scene.begin()
    names = {
        "postgresql": "SELECT tgname || ' ON outbox' FROM pg_trigger "
        "WHERE tgrelid = 'outbox'::regclass",
        "mysql": "SHOW TRIGGERS",
        "sqlite": "SELECT name FROM sqlite_master WHERE type = 'trigger'",
    }
    scene.sql(*(f"DROP TRIGGER {row[0]}" for row in scene.sql(names[scene.engine.name])))
    if scene.is_event_store:  # the missed row overtakes the copy that waits
        scene.late.add(("a", 2))
    scene.add()


@stops_with("database-changed", "trigger trigger+now trigger+store gaps binlog binlog+store")
@stops_with("log-lost", "wal")
def restored_dump(scene):
    scene.begin()
    dumped = dump(scene)
    for _ in range(2):
        scene.add("only in the topics")
        scene.drain()
    restore(scene, dumped)
    scene.add()


def _upgrade(scene):
    successor = scene.stack.enter_context(upgraded(scene.server))
    scene.move_to(successor.url(make_url(scene.url).database))


@stops_with("database-changed", "trigger trigger+now trigger+store+now", servers="own database")
def pg_upgrade(scene):
    scene.begin()
    _upgrade(scene)

    def follow():
        scene.run_commands(re.search(r"`pg_upgrade`, ([^.]*)", scene.hint)[1])

    return {"After PostgreSQL's `pg_upgrade`": follow}


@stops_with("database-changed", "trigger+now trigger+store+now", servers="own database")
def another_server(scene):
    """The operator takes the hint's first way, which must not lead back to the second."""
    pg_upgrade(scene)


@stops_with("log-lost", "wal+now", servers="own database")
def seal(scene):
    scene.begin()
    scene.drain()
    scene.bridge.call("cursors", "seal", "--yes")
    return {"run `pg_upgrade` first": lambda: _upgrade(scene), COMMANDS: None}


@stops_with("ids-reused", "gaps+store")
def truncated_copies(scene):
    scene.begin()
    scene.drain()
    scene.sql("TRUNCATE bridge_outbox")
    scene.add()


@stops_with("ordering-changed")
def other_ordering(scene):
    scene.set(layout="bridge")
    scene.begin()
    scene.set(ordering="gaps")
    scene.bridge.call("init")
    return {"change it back": lambda: scene.set(ordering="snapshot")}


@stops_with("event-order", "trigger+store")
def inversion(scene):
    scene.begin()
    for n in (2, 1):
        insert = "INSERT INTO outbox VALUES ('b', :n, :payload, 'order', 1800000000000)"
        scene.drain()
        scene.sql(insert, n=n, payload=f'{{"n": {n}}}')
    scene.expected["b"], scene.late = [1, 2], {("b", 1)}
    return {"`on_inversion: late`": lambda: scene.set(on_inversion="late")}


@stops_with("event-unsendable", "trigger wal")
def large_event(scene):
    scene.begin()
    payload = "jsonb_build_object('n', 1, 'more', repeat('x', 5000))"
    scene.sql(f"INSERT INTO outbox VALUES (gen_random_uuid(), 'order', 'b', 'T', {payload})")
    scene.expected["b"] = [1]
    scene.set("relay", on_poison="stop", max_payload_bytes=2000)
    return {"correct the configuration": lambda: scene.set("relay", max_payload_bytes=9000)}


@stops_with("take-over-refused", "trigger wal")
def running_poller(scene):
    scene.sql("ALTER TABLE outbox ADD sent boolean NOT NULL DEFAULT false")
    scene.set(columns={"sent": "sent"})
    scene.bridge.call("init")
    scene.add("polled", arrives=False)
    scene.sql("UPDATE outbox SET sent = true")
    scene.add()
