"""Every command on a journal in MariaDB or MySQL, with a transaction open all the time."""

import pytest

from tests.integration.purging import purge_all
from tests.journals.mysql.subject import ACTOR_TS, BRIDGE, MysqlSubject
from tests.ops.shop import Shop
from tests.services import MysqlServer
from tests.services.mysql import database_of

_SUBJECTS = {"bridge": BRIDGE, "actor-ts": ACTOR_TS}


@pytest.mark.timeout(400)
@pytest.mark.parametrize("layout", ["actor-ts", pytest.param("bridge", marks=pytest.mark.slow)])
def test_every_command_works_on_a_journal_that_is_read_from_the_binary_log(
    bare_shop: Shop, logged_url: str, logging_mysql: MysqlServer, layout: str
) -> None:
    journal = MysqlSubject(logged_url, _SUBJECTS[layout])
    history = 2 if layout == "actor-ts" else 0
    if history:
        journal.commit(("old", 1), ("old", 2))
    bare_shop.configure(journal={"url": logged_url, "layout": layout, "ordering": "binlog"})
    assert "bridge_before" in bare_shop.bridge("init", "--dry-run").out
    assert bare_shop.bridge("init").code == 0
    slow = journal.begin()
    slow.append("slow", 1)
    journal.commit(("fast", 1), timestamp_ms=5)
    assert bare_shop.status()["lag"]["rows"] == 1 + history
    assert bare_shop.bridge("check", "--connect").code == 0
    bare_shop.relay()
    found = bare_shop.status()
    assert (found["lag"]["rows"], found["ordering"]) == (0, "binlog")
    slow.commit()
    assert bare_shop.status()["lag"]["rows"] == 1
    assert bare_shop.differences() == {"not_published_yet": 1}
    bare_shop.relay()
    assert bare_shop.differences() == {}
    logging_mysql.reset_log()
    assert "binary log" in bare_shop.status(code=6)["problems"][0]
    assert bare_shop.bridge("init").code == 0
    reanchored = bare_shop.bridge("cursors", "reanchor", "--yes")
    assert reanchored.code == 0, reanchored
    journal.commit(("after", 1))
    bare_shop.relay()
    assert bare_shop.differences() == {}
    assert bare_shop.bridge("cursors", "reshard", "--shards", "2").code == 0
    how = {"url": logged_url, "layout": layout, "ordering": "binlog"}
    bare_shop.configure(journal=how, relay={"shards": 2})
    journal.commit(("after", 2), ("later", 1), ("last", 1))
    bare_shop.relay()
    assert bare_shop.differences() == {}
    assert bare_shop.bridge("uninstall", "--drop-events").code == 0
    assert len(journal.run("SHOW TABLES")) == (1 if layout == "actor-ts" else 0)


@pytest.mark.parametrize("layout", _SUBJECTS)
@pytest.mark.slow_cases("mariadb-bridge")
def test_a_late_commit_is_published_by_a_relay_that_has_passed_its_id(
    bare_shop: Shop, mysql_url: str, layout: str
) -> None:
    journal = MysqlSubject(mysql_url, _SUBJECTS[layout])
    history = 2 if layout == "actor-ts" else 0
    if history:
        journal.commit(("old", 1), ("old", 2))
    bare_shop.configure(journal={"url": mysql_url, "layout": layout})
    assert "CREATE TABLE" in bare_shop.bridge("init", "--dry-run").out
    assert bare_shop.bridge("init").code == 0
    slow = journal.begin()
    slow.append("slow", 1)
    journal.commit(("fast", 1))
    assert bare_shop.status()["lag"]["rows"] == 1 + history
    assert bare_shop.bridge("check", "--connect").code == 0
    bare_shop.relay()
    found = bare_shop.status()
    assert (found["lag"]["rows"], found["missing"]["ids"], found["ordering"]) == (0, 1, "gaps")
    assert len(found["blockers"]) == 1
    slow.commit()
    assert bare_shop.status()["lag"]["rows"] == 1
    assert bare_shop.differences() == {"not_published_yet": 1}
    bare_shop.relay()
    assert bare_shop.differences() == {}
    journal.run("DELETE FROM bridge_state WHERE `key` LIKE 'witness%%'")
    assert "witness" in bare_shop.status(code=6)["problems"][0]
    reanchored = bare_shop.bridge("cursors", "reanchor", "--yes")
    assert reanchored.code == 0, reanchored
    journal.commit(("after", 1))
    bare_shop.relay()
    assert bare_shop.differences() == {}


def test_start_now_skips_existing_rows(bare_shop: Shop, mysql_url: str) -> None:
    journal = MysqlSubject(mysql_url, ACTOR_TS)
    journal.commit(("old", 1))
    bare_shop.configure(journal={"url": mysql_url, "layout": "actor-ts", "start": "now"})
    assert bare_shop.bridge("init").code == 0
    journal.commit(("old", 2))
    bare_shop.relay()
    journal.commit(("new", 1))
    bare_shop.relay()
    assert bare_shop.differences() == {"before_start": 2}


def test_a_missing_privilege_to_list_transactions_is_reported(
    bare_shop: Shop, mysql_url: str, mysql: MysqlServer
) -> None:
    user = database_of(mysql_url)
    bare_shop.configure(journal={"url": mysql_url})
    mysql.run("CREATE USER %s", user)
    try:
        assert bare_shop.bridge("init", "--relay-role", user).code == 0
        mysql.run("REVOKE PROCESS ON *.* FROM %s", user)
        bare_shop.configure(journal={"url": mysql_url.replace("root@", f"{user}@")})
        assert "GRANT PROCESS" in bare_shop.bridge("check", "--connect").out
        assert bare_shop.status()["blockers"] is None
        assert "cannot list transactions" in bare_shop.bridge("status").out
    finally:
        mysql.run("DROP USER %s", user)


def test_events_whose_copies_were_purged_are_still_explained(
    bare_shop: Shop, mysql_url: str
) -> None:
    journal = MysqlSubject(mysql_url, ACTOR_TS)
    journal.commit(("a", 1), ("a", 2))
    bare_shop.configure(journal={"url": mysql_url, "layout": "actor-ts"})
    assert bare_shop.bridge("init").code == 0
    journal.commit(*(("a", nr) for nr in range(3, 10)), *(("b", nr) for nr in range(1, 5)))
    bare_shop.relay()
    assert bare_shop.status()["outbox"]["readers"] == [f"{bare_shop.app}/orders"]
    purge_all(bare_shop.config)
    assert bare_shop.status()["outbox"]["rows"] == 0
    assert bare_shop.differences() == {}
    journal.run("DELETE FROM events WHERE sequence_nr = 6 OR persistence_id = 'b'")
    assert bare_shop.differences() == {}
    journal.commit(("a", 6), ("a", 10))
    bare_shop.relay()
    assert bare_shop.differences() == {}
