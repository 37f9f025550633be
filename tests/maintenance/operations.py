"""Routine work on a `Site`, with the tools and statements that an administrator uses."""

import subprocess

from sqlalchemy import NullPool, create_engine, make_url

from tests.integration.standby import upgraded
from tests.services.postgres import find_postgres_binaries


def statements(*texts):
    return lambda site, _: site.administer(*texts)


def _run(*command):
    done = subprocess.run(command, capture_output=True, errors="replace", timeout=120, check=False)
    assert done.returncode == 0, f"{done.stdout[-2000:]}{done.stderr}"
    return done.stdout + done.stderr


def pg_repack(site, _):
    """Repack the whole database, with bridge's tables."""
    url = make_url(site.url)
    site.administer("CREATE EXTENSION pg_repack")
    login = ("-h", url.host, "-p", str(url.port), "-U", url.username)
    assert 'repacking table "public.' in _run("pg_repack", *login, url.database)
    site.administer("DROP EXTENSION pg_repack")


def volatile_default(site, _):
    """No relay sees the catalog between the two steps of the second migration."""
    add = "ALTER TABLE journal ADD {} uuid DEFAULT gen_random_uuid()"
    site.administer(add.format("audit"))
    site.wait_for_traffic()
    site.stop_relay()
    site.administer(add.format("token"), "ALTER TABLE journal ALTER token SET NOT NULL")
    site.start_relay()


_EACH_NEW_OWNER = """
SELECT format('ALTER %s %s OWNER TO ', type, identity) FROM (
  SELECT tableoid, oid FROM pg_namespace
  UNION ALL SELECT tableoid, oid FROM pg_class WHERE relkind IN ('r', 'p', 'S')
  UNION ALL SELECT tableoid, oid FROM pg_proc
  UNION ALL SELECT tableoid, oid FROM pg_publication) AS objects,
  pg_identify_object(tableoid, oid, 0)
WHERE (oid >= 16384 OR identity = 'public') AND identity !~ '^pg_' ORDER BY type DESC
"""


def new_owner(site, _):
    """Hand over each object by itself, then all at once, and again while no relay runs."""
    first, second = f"{site.role}_first", f"{site.role}_second"
    site.administer(f"CREATE ROLE {first}", f"CREATE ROLE {second}")
    site.administer(*(alter + first for (alter,) in site.sql(_EACH_NEW_OWNER)))
    site.wait_for_traffic()
    _reassign(site, first, second)
    site.wait_for_traffic()
    site.stop_relay()
    _reassign(site, second, "CURRENT_USER")
    site.start_relay()


def _reassign(site, old, new):
    """Follow the manual, which locks the tables in the order of an insert."""
    reassign = f"REASSIGN OWNED BY {old} TO {new}"
    site.administer("BEGIN", "LOCK TABLE journal", reassign, "COMMIT", f"DROP ROLE {old}")


def _next_period(site):
    """Move the writers to a new partition; return the name of their previous one."""
    n = site.period + 1
    site.administer(
        f"CREATE TABLE p{n} PARTITION OF journal FOR VALUES IN ({n})"
        if site.is_postgres
        else f"ALTER TABLE journal ADD PARTITION (PARTITION p{n} VALUES LESS THAN ({n + 1}))"
    )
    site.period = n
    site.wait_for_traffic()
    return f"p{n - 1}"


def rotate_partitions(site, _):
    last = _next_period(site)
    if site.is_postgres:
        site.administer(
            "DROP TABLE p0", f"ALTER TABLE journal DETACH PARTITION {last} CONCURRENTLY"
        )
    else:
        site.administer(f"ALTER TABLE journal DROP PARTITION p0, {last}")


def pg_dump(site, _):
    assert "COPY public." in _run(find_postgres_binaries() / "pg_dump", site.url)


def pg_upgrade(site, server):
    """Follow the manual. The new server has another port, and so needs a new relay."""
    site.stop_writers()
    site.wait_for_all()
    site.tolerated |= {"paused"}
    site.bridge.call("pause")
    site.bridge.call("cursors", "seal", "--yes")
    site.stop_relay()
    successor = site.cleanup.enter_context(upgraded(server))
    site.url = successor.url(site.engine.url.database)
    site.engine = create_engine(site.engine.url.set(port=successor.port), poolclass=NullPool)
    site.init()
    site.bridge.call("cursors", "reanchor", "--same-history", "--yes")
    site.bridge.call("resume")
    site.start_relay()
    site.start_writers()


def exchange_partition(site, partition):
    archive = f"archive_{partition}"
    site.administer(
        f"CREATE TABLE {archive} LIKE journal",
        f"ALTER TABLE {archive} REMOVE PARTITIONING",
        f"ALTER TABLE journal EXCHANGE PARTITION {partition} WITH TABLE {archive}",
    )


def archive_partitions(site, _):
    """The second partition is gone by the time that a relay reads of its exchange."""
    exchange_partition(site, "p0")
    last = _next_period(site)
    site.stop_relay()
    exchange_partition(site, last)
    site.administer(f"ALTER TABLE journal DROP PARTITION {last}")
    site.start_relay()


def _percona(site, tool, *options):
    url = make_url(site.url)
    return _run(tool, "--no-version-check", *options, f"h={url.host},P={url.port},u={url.username}")


def pt_table_checksum(site, _):
    database = make_url(site.url).database
    options = ("--recursion-method=none", "--no-check-binlog-format", f"--databases={database}")
    options += ("--ignore-tables=bridge_keys",)  # as the manual says
    assert f"{database}.journal" in _percona(site, "pt-table-checksum", *options)


def pt_heartbeat(site, _):
    """Its optional columns need SHOW MASTER STATUS, which MySQL 8.4 lacks."""
    site.administer(
        "CREATE DATABASE IF NOT EXISTS percona",
        "CREATE TABLE IF NOT EXISTS percona.heartbeat (ts varchar(26), server_id int PRIMARY KEY)",
    )
    options = ("--update", "--run-time=1", "--interval=0.2", "--database=percona")
    _percona(site, "pt-heartbeat", *options, "--set-vars=binlog_format=STATEMENT")


rds_heartbeat = statements(
    "CREATE TABLE IF NOT EXISTS mysql.rds_heartbeat2 (id int PRIMARY KEY, value bigint)",
    "SET binlog_format = STATEMENT",
    "INSERT INTO mysql.rds_heartbeat2(id, value) values (1, UNIX_TIMESTAMP()) "
    "ON DUPLICATE KEY UPDATE value = value + 1",
    # RDS for MariaDB; MySQL skips the comment.
    "/*M! SET STATEMENT binlog_format = STATEMENT FOR */ INSERT INTO mysql.rds_heartbeat2 "
    "values (1, 1) ON DUPLICATE KEY UPDATE value = 2",
)


def rotate_and_purge_log(site, server):
    """Purge the files that the relay has published."""
    server.run("FLUSH BINARY LOGS")
    newest = server.run("SHOW BINARY LOGS")[-1][0]
    site.wait_for_traffic()

    def purged():
        server.run("PURGE BINARY LOGS TO %s", newest)
        return server.run("SHOW BINARY LOGS")[0][0] == newest

    site.relay.wait(purged, "the older files are purged")


def mysqldump(site, _):
    url = make_url(site.url)
    login = ("--no-defaults", f"--host={url.host}", f"--port={url.port}", f"--user={url.username}")
    for locking in ("--single-transaction", "--lock-all-tables"):
        assert "INSERT INTO `journal`" in _run("mysqldump", *login, locking, url.database)


def read_new_columns(site, _):
    """Name a header, metadata and the type, while rows from before their columns wait."""
    site.stop_writers()
    site.stop_relay()
    site.append(3)
    site.administer("ALTER TABLE journal ADD trace varchar(9), ADD meta varchar(99), ADD kind char")
    site.journal["columns"] |= {"headers": ["trace"], "metadata": "meta", "event_type": "kind"}
    site.init()
    defaults = {"trace": "t", "meta": '{"user": "u"}', "kind": "K"}
    site.administer(
        *(f"ALTER TABLE journal ALTER {c} SET DEFAULT '{v}'" for c, v in defaults.items())
    )
    site.append(1)
    site.start_relay()
    site.wait_for_all()
    *_, older, newer = (dict(one.headers) for one in site.records() if one.key == b"a")
    assert not older.keys() & {"trace", "user"}
    assert (newer["trace"], newer["user"], newer["ce_type"]) == (b"t", b"u", b"K")
    site.start_writers()
