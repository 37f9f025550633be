"""PostgreSQL 18 invalidates a replication slot that is not used."""

from contextlib import closing

import pytest

from bridge.errors import OperatorError
from tests.contracts.journal_subject import Reading
from tests.journals.postgres.wal.test_journal import TABLE, Shop
from tests.services.conda import CondaPackage
from tests.services.postgres import local_postgres
from tests.waiting import wait_until

pytestmark = [pytest.mark.stores, pytest.mark.timeout(1_000)]  # the server may have to be installed

_IDLE_SINCE = "SELECT inactive_since FROM pg_replication_slots WHERE NOT temporary"
_INVALID = "SELECT 1 FROM pg_replication_slots WHERE invalidation_reason = 'idle_timeout'"


def test_an_idle_relay_keeps_its_slot_and_a_stopped_one_reports_the_invalidation() -> None:
    binaries = CondaPackage("postgresql", "18", public=True).program("postgres").parent
    # Nothing is invalidated before a checkpoint.
    settings = {"idle_replication_slot_timeout": "1s", "checkpoint_timeout": "1d", "fsync": "off"}
    with (
        local_postgres(binaries, settings) as server,
        closing(Shop(server.create_database(), TABLE)) as shop,
    ):
        warnings = shop.installer().inspect().warnings
        assert any("idle_replication_slot_timeout is 1s" in found.what for found in warnings)
        reading, retention = Reading(shop), shop.retention()
        for use in (reading.poll, reading.poll, retention.checkpoint):
            before = shop.run(_IDLE_SINCE)
            wait_until(lambda use=use, b=before: (use(), shop.run(_IDLE_SINCE) > b)[1], 60, "a use")
        reading.journal.close()
        wait_until(lambda: shop.run("CHECKPOINT") or shop.run(_INVALID), 60, "the slot is invalid")
        with pytest.raises(OperatorError, match="idle_replication_slot_timeout"):
            reading.restart()
