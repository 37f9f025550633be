"""Writing the witness to `bridge_state`."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.shared.restores.witness import Witness
from tests.contracts.journal_subject import APP, NAME
from tests.journals.postgres.subject import PostgresSubject
from tests.waiting import wait_until

TABLE = JournalTable("bridge", None, "public", "bridge_events")
ROLE = "pg_monitor"  # exists on every server, and is no superuser


@pytest.fixture
def state(database_url):
    PostgresSubject(database_url, TABLE).installer().install(ROLE)
    state = PostgresState((APP, NAME), TABLE)
    with psycopg.connect(database_url, autocommit=True) as conn:
        state.locate(conn)
    return state


def test_relays_that_start_together_agree_on_the_first_witness(state, database_url):
    with (
        psycopg.connect(database_url, autocommit=True) as first,
        psycopg.connect(database_url, autocommit=True) as second,
        ThreadPoolExecutor() as pool,
    ):
        blockers = f"SELECT unnest(pg_blocking_pids({second.info.backend_pid}))"
        with first.transaction():
            earlier = Witness(state).establish(first, None)
            later = pool.submit(Witness(state).establish, second, None)
            wait_until(lambda: first.execute(blockers).rowcount, 60, "the second relay waits")
        assert later.result().witness == earlier.witness
        assert state.read(first) == {"witness": earlier.witness}


def test_a_role_without_advisory_locks_renews_its_witness(state, database_url):
    with psycopg.connect(database_url, autocommit=True) as conn:
        conn.execute("REVOKE EXECUTE ON FUNCTION pg_advisory_xact_lock(bigint) FROM PUBLIC")
        conn.execute(f"SET ROLE {ROLE}")
        first = Witness(state).establish(conn, None)
        second = Witness(state).renew(conn, first)
        assert state.read(conn) == {"witness": second.witness, "witness_previous": first.witness}
