"""`init` and `check` try what the relay needs, with its role."""

import re
import uuid
from collections.abc import Iterator
from dataclasses import replace
from importlib.resources import files

import psycopg
import pytest

from bridge.errors import SetupError, UnavailableError
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.setup.installer import PostgresInstaller
from bridge.journals.postgres.setup.trials import needs_of
from bridge.journals.postgres.wal.setup.installer import WalInstaller
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME
from tests.contracts.journal_unnumbered import UNNUMBERED
from tests.journals.postgres.subject import OUTBOX
from tests.journals.sql_writing import ACTOR_TS_TABLE
from tests.services.managed import as_user, refuse_wal_functions
from tests.services.mysql import database_of

GAPS = JournalTable("bridge", None, "public", "bridge_events", by_id=True)
WAL = JournalTable("actor-ts", None, "public", "events", reader=(APP, NAME))

_ONLY_FOR_INIT = {"install", "repair", "trials", "trigger", "uninstall"}
_NOT_TRIED_BY_NAME = {
    # no functions or views
    "pg_basebackup", "pg_catalog", "pg_lsn", "pg_receivewal", "pg_signal_backend", "pg_snapshot",
    "pg_temp",
    # tried with the WAL functions, or with `durability`
    "pg_current_wal_flush_lsn", "pg_current_wal_insert_lsn", "pg_walfile_name",
    # a relay does without them
    "pg_control_checkpoint", "pg_control_recovery", "pg_current_xact_id",
    "pg_logical_emit_message", "pg_read_file",
    # only `init` and `uninstall` call them
    "pg_drop_replication_slot", "pg_sleep",
}  # fmt: skip


class Database:
    """A journal's table with its owner, and a role for the relay."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.owner, self.relay = (f"{kind}_{uuid.uuid4().hex[:8]}" for kind in ("owner", "relay"))

    def run(self, statement: str) -> list:
        with psycopg.connect(self.url, autocommit=True) as conn:
            found = conn.execute(statement.encode())
            return found.fetchall() if found.description else []

    def installer(self, user: str, table: JournalTable = OUTBOX, **more) -> PostgresInstaller:
        kind = WalInstaller if table.reader else PostgresInstaller
        return kind(SqlTarget((APP, NAME), as_user(self.url, user), table, **more))

    def is_untouched(self) -> bool:
        return not self.run(
            "SELECT 1 FROM pg_class WHERE relname ~ '^bridge' UNION SELECT 1 FROM pg_publication"
        )


@pytest.fixture
def database(database_url: str) -> Iterator[Database]:
    one = Database(database_url)
    one.run(f"CREATE ROLE {one.owner} LOGIN REPLICATION; CREATE ROLE {one.relay} LOGIN")
    one.run(f"GRANT CREATE ON DATABASE {database_of(one.url)} TO {one.owner}")
    one.run(f"GRANT ALL ON SCHEMA public TO {one.owner} WITH GRANT OPTION")
    one.run(f"{ACTOR_TS_TABLE}; ALTER TABLE events OWNER TO {one.owner}")
    yield one
    one.run(f"DROP OWNED BY {one.owner}, {one.relay} CASCADE; DROP ROLE {one.owner}, {one.relay}")


def test_every_system_object_of_the_relay_is_tried() -> None:
    folder = files("bridge.journals.postgres") / "sql"
    names = {file.name.removesuffix(".sql") for file in folder.iterdir()} - _ONLY_FOR_INIT
    text = " ".join(statement for name in names for statement in load(name).values())
    cleaned = replace(OUTBOX, delete_after_ms=1)
    tried = {name for table in (cleaned, GAPS, WAL) for name in needs_of(table)}
    assert set(re.findall(r"\bpg_[a-z_]+", text)) - tried - _NOT_TRIED_BY_NAME == set()


@pytest.mark.parametrize("may_become", [False, True])
@pytest.mark.parametrize(
    ("table", "privilege"),
    [
        (
            OUTBOX,
            "EXECUTE ON FUNCTION pg_advisory_xact_lock(bigint), pg_advisory_xact_lock(int, int)",
        ),
        (GAPS, "SELECT ON pg_locks"),
        (WAL, "EXECUTE ON FUNCTION pg_replication_slot_advance"),
    ],
    ids=["outbox", "gaps", "wal"],
)
def test_a_withheld_privilege_stops_init_and_check(database, table, privilege, may_become) -> None:
    name = re.search(r"pg_\w+", privilege)[0]
    database.run(f"ALTER ROLE {database.relay} REPLICATION")
    database.run(f"REVOKE {privilege} FROM PUBLIC; GRANT {privilege} TO {database.owner}")
    if may_become:
        database.run(f"GRANT {database.relay} TO {database.owner}")
    with pytest.raises(SetupError, match=f"role {database.relay} cannot use {name}"):
        database.installer(database.owner, table).install(database.relay)
    assert database.is_untouched()
    database.run(f"GRANT {privilege} TO {database.relay}")
    database.installer(database.owner, table).install(database.relay)
    assert database.installer(database.relay, table).inspect().errors == ()
    database.run(f"REVOKE {privilege} FROM {database.relay}")
    [found] = database.installer(database.relay, table).inspect().errors
    assert name in found.hint


def test_a_view_that_only_status_reads_is_a_warning(database) -> None:
    database.run("REVOKE SELECT ON pg_prepared_xacts, pg_stat_replication FROM PUBLIC")
    database.installer(database.owner).install(database.relay)
    found = database.installer(database.relay).inspect()
    assert found.errors == ()
    assert any("pg_prepared_xacts" in one.what for one in found.warnings)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("ALTER TABLE events ENABLE ROW LEVEL SECURITY", "row level security"),
        ("REVOKE CONNECT ON DATABASE {database} FROM PUBLIC", "may not connect"),
    ],
)
def test_init_refuses_a_role_that_could_read_nothing(database, change, message) -> None:
    database.run(change.format(database=database_of(database.url)))
    with pytest.raises(SetupError, match=message):
        database.installer("postgres").install(database.relay)
    assert database.is_untouched()


def test_row_security_is_found_for_a_role_that_init_cannot_become(database) -> None:
    database.run("ALTER TABLE events ENABLE ROW LEVEL SECURITY")
    with pytest.raises(SetupError, match="row level security"):
        database.installer(database.owner).install(database.relay)
    assert database.is_untouched()
    database.run(f"ALTER ROLE {database.relay} BYPASSRLS")
    database.installer(database.owner).install(database.relay)


def test_a_low_connection_limit_is_named(database) -> None:
    database.installer(database.owner).install(database.relay)
    database.run(f"ALTER ROLE {database.relay} CONNECTION LIMIT 2")
    found = database.installer(database.relay).inspect()
    assert any("only 2 connections" in one.what for one in found.warnings)
    database.run(f"ALTER ROLE {database.relay} CONNECTION LIMIT 0")
    with pytest.raises(UnavailableError, match="a limit on connections is reached"):
        database.installer(database.relay).inspect()


def test_init_installs_no_trigger_that_would_fail_writes(database) -> None:
    database.run("REVOKE EXECUTE ON FUNCTION pg_current_xact_id FROM PUBLIC")
    with pytest.raises(SetupError, match="cannot use pg_current_xact_id"):
        database.installer(database.owner).install(None)


def test_only_some_configurations_need_the_wal_functions(database) -> None:
    refuse_wal_functions(database.url)
    with pytest.raises(SetupError, match="ordering wal needs the WAL functions"):
        database.installer(database.owner, WAL).install(None)
    with pytest.raises(SetupError, match="a number of standbys"):
        database.installer(database.owner, standbys=1).install(database.relay)
    assert database.is_untouched()
    database.installer(database.owner, standbys="synchronous").install(database.relay)
    assert database.installer(database.relay, standbys="synchronous").inspect().errors == ()
    assert database.installer(database.relay, standbys=1).inspect().errors


def test_hidden_standbys_are_reported(database) -> None:
    database.installer(database.owner).install(database.relay)
    relay = database.installer(database.relay, standbys=1)
    assert any("pg_monitor" in one.hint for one in relay.inspect().findings)
    database.run(f"GRANT pg_monitor TO {database.relay}")
    assert not any("pg_monitor" in one.hint for one in relay.inspect().findings)


def test_a_publication_of_all_tables_is_tried(database) -> None:
    pattern = replace(WAL, table="event*", columns=replace(UNNUMBERED, has_many_tables=True))
    database.run(f"CREATE ROLE azure_pg_admin ROLE {database.owner}")  # a name proves nothing
    try:
        with pytest.raises(SetupError, match=r"FOR ALL TABLES.*must be superuser"):
            database.installer(database.owner, pattern).install(None)
    finally:
        database.run("DROP ROLE azure_pg_admin")
    assert database.is_untouched()
