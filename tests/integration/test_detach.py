"""Attaching to and detaching from another application's journal under load, in each ordering."""

from pathlib import Path

import pytest

from tests.hostile.checker import check
from tests.hostile.consumer import TopicReader
from tests.hostile.mysql import MYSQL_ACTOR_TS, MYSQL_BINLOG, MysqlTarget
from tests.hostile.relays import Bridge, write_config
from tests.hostile.sqlite import SQLITE_ACTOR_TS
from tests.hostile.targets import ACTOR_TS_COLUMNS, ACTOR_TS_OUTBOX, ACTOR_TS_WAL, HostileTarget
from tests.hostile.writers import HostileWriters
from tests.journals.dumps import schema_dump
from tests.services import KafkaBroker

pytestmark = pytest.mark.timeout(600)

_ENDLESS = 1_000_000
_PART = 100
_LIMIT_S = 120.0
_SLOW = pytest.mark.slow


@pytest.mark.parametrize(
    "target",
    [
        ACTOR_TS_WAL,
        pytest.param(ACTOR_TS_OUTBOX, marks=_SLOW),
        pytest.param(ACTOR_TS_COLUMNS, marks=_SLOW),
    ],
    ids=lambda target: target.name,
)
def test_on_postgres(
    target: HostileTarget, database_url: str, kafka: KafkaBroker, app: str, tmp_path: Path
) -> None:
    _run_and_check(target, database_url, kafka, app, tmp_path)


class _WriteOnlyTarget(MysqlTarget):
    """On a journal that is never unused, DDL can roll back a writer that has read it first."""

    def head(self, connection: object, persistence_id: str) -> None:
        del connection, persistence_id


@_SLOW
def test_on_mysql(mysql_url: str, kafka: KafkaBroker, app: str, tmp_path: Path) -> None:
    _run_and_check(_WriteOnlyTarget(**vars(MYSQL_ACTOR_TS)), mysql_url, kafka, app, tmp_path)


@_SLOW
def test_on_a_binary_log(logged_url: str, kafka: KafkaBroker, app: str, tmp_path: Path) -> None:
    _run_and_check(MYSQL_BINLOG, logged_url, kafka, app, tmp_path)


@_SLOW
def test_on_sqlite(kafka: KafkaBroker, app: str, tmp_path: Path) -> None:
    _run_and_check(SQLITE_ACTOR_TS, f"sqlite:///{tmp_path / 'journal.db'}", kafka, app, tmp_path)


def _run_and_check(
    target: HostileTarget, url: str, kafka: KafkaBroker, app: str, folder: Path
) -> None:
    """Assert that writers never pause or fail, and that rows older than the last relay arrive."""
    bridge = Bridge(folder / "bridge.yaml", folder / "relay.log")
    write_config(
        bridge.config,
        app=app,
        bootstrap_servers=kafka.bootstrap_servers,
        journal={"url": url, **target.journal},
        partitions=1,
    )
    with target.writer(url) as writer_url:
        target.grant(url, writer_url)
        found = schema_dump(url)
        # Few writers: the lock cannot be acquired if a long transaction is always open.
        writers = HostileWriters(writer_url, target, _ENDLESS, writers=2)
        writers.start()
        try:
            writers.wait_for_more(_PART)
            bridge.run("init", timeout_s=_LIMIT_S)
            for _ in ("the history", "what follows it"):
                writers.wait_for_more(_PART)
                due = target.stored(url)
                bridge.run("relay", "--until-caught-up", timeout_s=_LIMIT_S)
            assert schema_dump(url) != found
            bridge.run("uninstall", timeout_s=_LIMIT_S)
            writers.wait_for_more(_PART)
        finally:
            writers.abandon()
        written = writers.ground_truth(0)
        assert schema_dump(url) == found
    records = list(TopicReader(kafka.bootstrap_servers, f"{app}.").read())
    of_all = check(written, records, lambda tag: f"{app}.{tag}")
    of_due = check([e for e in written if e.id in due], records, lambda tag: f"{app}.{tag}")
    faults = of_all.duplicated + of_all.inverted + of_all.unexpected + of_all.malformed
    assert faults + of_due.missing == ()
