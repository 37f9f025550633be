"""A timeline history proves a switch-over only if it reaches the cursor, and is no restore."""

from contextlib import closing

import psycopg
import pytest

from bridge.errors import UnavailableError
from bridge.journals.postgres.db.connection import connect
from bridge.journals.postgres.db.durability import DurabilityBarrier
from bridge.journals.postgres.db.timelines import missing_wal, missing_wal_in
from tests.integration.standby import primary_server, standby_of
from tests.waiting import wait_until

_PROMOTED = "no recovery target specified"
_HISTORY = f"1\t0/3000060\t{_PROMOTED}\n\n3\t1/A0\t{_PROMOTED}\n"


@pytest.mark.parametrize(
    ("timeline", "needed", "why"),
    [
        (1, 0x3000060, None),
        (3, 2**32, None),
        (1, 0x3000061, "the server has its WAL up to 0/3000060, the cursor needs 0/3000061"),
        (2, 1, "that timeline is not in the server's history"),
    ],
)
def test_the_cursors_timeline_must_reach_its_position(timeline, needed, why):
    assert missing_wal_in(_HISTORY, timeline, needed) == why


def test_a_later_promotion_can_cut_a_timeline_short():
    history = f"1\t0/20\t{_PROMOTED}\n2\t0/10\t{_PROMOTED}\n"
    assert missing_wal_in(history, 1, 0x10) is None
    assert "up to 0/10" in missing_wal_in(history, 1, 0x11)


@pytest.mark.parametrize(
    "reason",
    [
        "before 2026-01-01 00:00:00+00\n",
        "after LSN 0/5",
        'at restore point "a"',
        "reached consistency",
    ],
)
def test_a_recovery_since_the_cursors_timeline_is_no_switch_over(reason):
    history = f"1\t0/10\t{_PROMOTED}\n2\t0/20\t{reason}\n3\t0/30\t{_PROMOTED}\n"
    assert "point-in-time recovery" in missing_wal_in(history, 1, 1)
    assert missing_wal_in(history, 3, 1) is None


@pytest.mark.servers
def test_a_real_recovery_is_refused_and_ends_a_session_of_the_old_timeline():
    with primary_server() as primary, standby_of(primary) as standby:
        with psycopg.connect(standby.server.url(), autocommit=True) as conn:
            conn.execute("ALTER SYSTEM SET recovery_target_name = 'chosen'")
            conn.execute("ALTER SYSTEM SET recovery_target_action = 'promote'")
        standby.server.stop()
        standby.server.start()
        with psycopg.connect(primary.url(), autocommit=True) as conn:
            conn.execute("CREATE ROLE relay LOGIN REPLICATION")
            conn.execute("SELECT pg_create_restore_point('chosen'), pg_switch_wal()")
        with closing(connect(standby.server.url(), "test")) as conn:
            promoted = "SELECT NOT pg_is_in_recovery()"
            wait_until(lambda: conn.execute(promoted).fetchone()[0], 60, "the recovery ends")
        with closing(connect(standby.server.url().replace("postgres@", "relay@"), "test")) as conn:
            assert 'recovery (at restore point "chosen")' in missing_wal(conn, 1, 1)
            barrier = DurabilityBarrier(0)
            barrier.reset(1)  # as if a pooler had moved the session
            with pytest.raises(UnavailableError, match="another primary"):
                barrier.now(conn)
