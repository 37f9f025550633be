"""Routine work on a database loses no event, stops no relay, and raises no alarm.

Each journal goes through all operations of its database in turn, as it does over the years.
"""

from contextlib import suppress

import pytest
from sqlalchemy.exc import OperationalError

from tests.integration.standby import primary_server
from tests.maintenance import operations as do
from tests.maintenance.site import Site
from tests.services.mysql import READABLE_LOG

JOURNALS = {
    "log-store": {"log": True, "shape": "store"},
    "log-outbox": {"log": True},
    "trigger-store": {"log": False, "shape": "store"},
    "trigger-outbox": {"log": False, "start": "now"},
    "log-partitions": {"log": True, "partitioned": True, "start": "now"},
    "trigger-partitions": {"log": False, "partitioned": True, "start": "now"},
    "log-store_partitions": {"log": True, "shape": "store", "partitioned": True},
    "trigger-store_partitions": {"log": False, "shape": "store", "partitioned": True},
}
_ONLY_POSTGRESQL = {
    "trigger-columns": {"log": False, "shape": "store", "install": "columns"},
}

_POSTGRESQL = {
    "pg_repack": do.pg_repack,
    "VACUUM FULL": do.statements("VACUUM FULL"),
    "CLUSTER": do.statements("CLUSTER journal USING journal_pkey"),
    "REINDEX": do.statements(
        "REINDEX TABLE journal", "REINDEX SCHEMA CONCURRENTLY bridge_public_journal"
    ),
    "volatile default": do.volatile_default,
    "GRANT and REVOKE": do.statements(
        "GRANT ALL ON SCHEMA public TO pg_monitor",
        "GRANT SELECT ON ALL TABLES IN SCHEMA public TO pg_monitor",
        "REVOKE ALL ON SCHEMA public FROM pg_monitor, PUBLIC",
    ),
    "new owner": do.new_owner,
    "pg_dump": do.pg_dump,
    "pg_upgrade": do.pg_upgrade,
    "partition rotation": do.rotate_partitions,
    "new columns are read": do.read_new_columns,
}
_MYSQL = {
    "OPTIMIZE": do.statements("OPTIMIZE TABLE journal, bridge_state, bridge_outbox"),
    "new column": do.statements(
        "ALTER TABLE journal ADD note text",
        "ALTER TABLE journal ADD tries int DEFAULT 0 FIRST, ALGORITHM = COPY",
    ),
    "pt-table-checksum": do.pt_table_checksum,
    "pt-heartbeat": do.pt_heartbeat,
    "RDS heartbeat": do.rds_heartbeat,
    "mysqldump": do.mysqldump,
    "partition exchange": do.archive_partitions,
    "partition rotation": do.rotate_partitions,
    "log rotation and purge": do.rotate_and_purge_log,
    "new columns are read": do.read_new_columns,
}
OPERATIONS = {"postgresql": _POSTGRESQL, "mariadb": _MYSQL, "mysql": _MYSQL}
_SAMPLES = {
    "postgresql-trigger-store": ["pg_repack", "GRANT and REVOKE"],
    "postgresql-log-partitions": ["pg_repack", "new owner"],
    "mariadb-log-outbox": ["pt-table-checksum", "RDS heartbeat", "new columns are read"],
}


def _cases():
    for product, operations in OPERATIONS.items():
        journals = JOURNALS | (_ONLY_POSTGRESQL if product == "postgresql" else {})
        for kind, journal in journals.items():
            case = f"{product}-{kind}"
            names = [one for one in operations if "partition" in kind or "partition" not in one]
            yield pytest.param(product, journal, names, id=case, marks=pytest.mark.slow)
            if sample := _SAMPLES.get(case):
                yield pytest.param(product, journal, sample, id=f"{case}-sample")


@pytest.fixture
def database(request, product, names):
    """A server, and the URL of an empty database on it."""
    fixture = request.getfixturevalue
    if "pg_upgrade" in names:
        with primary_server() as server:
            yield server, server.create_database()
    elif product == "postgresql":
        yield fixture("postgres"), fixture("database_url")
    else:
        server = fixture("shared_mysql")(product, **READABLE_LOG)
        yield server, fixture("mysql_database")(product, **READABLE_LOG)


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("product", "journal", "names"), list(_cases()))
def test_routine_work_is_quiet(tmp_path, database, kafka, app, product, journal, names):
    server, url = database
    site = Site(tmp_path, url, kafka.bootstrap_servers, app, **journal)
    with site.stays_quiet(tolerated=["kafka-unavailable"]):  # a busy machine may halt the broker
        for name in names:
            print(name)
            OPERATIONS[product][name](site, server)
            site.wait_for_traffic()
            site.require_no_alarm()


# The relay's query locks these tables in the opposite order. It looks for a deadlock only once, a
# second into its wait, so an attempt that comes later has to time out.
_CROSS_LOCKS = """DO $$ BEGIN
  SET LOCAL deadlock_timeout = '1min';
  SET LOCAL lock_timeout = '3s';
  LOCK TABLE bridge_public_journal.bridge_purged;
  PERFORM pg_sleep(0.5);
  LOCK TABLE bridge_public_journal.bridge_outbox;
END $$"""


def test_a_deadlock_with_an_administrator_is_quiet(tmp_path, database_url, kafka, app):
    site = Site(tmp_path, database_url, kafka.bootstrap_servers, app, log=False)

    def relay_has_given_way():
        with suppress(OperationalError):
            site.administer(_CROSS_LOCKS)
        return any("deadlock detected" in line.get("error", "") for line in site.relay.lines())

    with site.stays_quiet(tolerated=["kafka-unavailable"]):
        site.relay.wait(relay_has_given_way, "a query of the relay is rolled back")
