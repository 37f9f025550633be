"""Statements that the binlog stores as SQL text."""

import pytest

from bridge.journals.mysql.binlog.statements import (
    rollback_target,
    savepoint,
    unlogged_change,
    writes,
)

_OURS = ("shop", "events")


@pytest.mark.parametrize(
    ("statement", "may_write"),
    [
        ("insert into t values (1)", True),
        ("insert ignore into `shop`.t values (1)", True),
        ("REPLACE INTO other.t SELECT * FROM shop.events", False),
        ("LOAD DATA INFILE 'x' INTO TABLE other.t (a)", False),
        ("LOAD DATA INFILE 'x' REPLACE INTO TABLE t (a)", True),
        ("/* app */ REPLACE t VALUES (1)", True),
        ("-- note\n(SELECT store(1))", True),
        ("CALL store()", True),
        ("SET STATEMENT max_statement_time=1 FOR INSERT INTO t VALUES (1)", True),
        ("DELETE FROM t", False),
        ("CREATE TABLE t (id INT)", False),
        ("TRUNCATE t", False),
        ("BEGIN", False),
    ],
)
def test_statements_that_may_write_to_the_journal(statement: str, may_write: bool) -> None:
    assert writes(statement, "shop", "shop") is may_write
    assert not writes(statement.replace("shop", "other"), "other", "shop")


def test_savepoints_are_identified_by_name() -> None:
    assert savepoint("SAVEPOINT `a b`") == rollback_target("ROLLBACK TO `a b`") == "`a b`"
    assert rollback_target("ROLLBACK TO SAVEPOINT x") == "x"
    assert savepoint("ROLLBACK") is rollback_target("ROLLBACK") is None


@pytest.mark.parametrize(
    ("statement", "why"),
    [
        ("RENAME TABLE events TO old", "renamed"),
        ("rename table `shop`.`events` to `x``y`.`events`", "renamed"),
        ("RENAME TABLE IF EXISTS events NOWAIT TO old", "renamed"),
        ("RENAME TABLE events TO old, next TO events", "replaced by table next"),
        ("RENAME TABLE events TO _events_old, __events_new TO events", None),
        ("rename /* gh-ost */ table events to _events_del, `_events_gho` to events", None),
        ("RENAME TABLE other.events TO old", None),
        ("RENAME TABLE next TO events", "replaced"),
        ("ALTER TABLE next RENAME TO events", "replaced"),
        ("ALTER TABLE t EXCHANGE PARTITION p WITH TABLE events", "not in the binary log"),
        ("ALTER TABLE events ADD COLUMN a INT, RENAME old", "renamed"),
        ("ALTER TABLE events RENAME TO old", "renamed"),
        ("ALTER TABLE events RENAME COLUMN a TO b", None),
        ("ALTER TABLE events RENAME INDEX a TO b", None),
        ("ALTER TABLE `events` EXCHANGE PARTITION p WITH TABLE t", "not in the binary log"),
        ("ALTER TABLE shop.events IMPORT TABLESPACE", "not in the binary log"),
        ("ALTER TABLE others IMPORT TABLESPACE", None),
        ("TRUNCATE TABLE events", None),
    ],
)
def test_changes_after_which_rows_are_missing_in_the_log(statement: str, why: str | None) -> None:
    found = unlogged_change(statement, "shop", _OURS)
    assert found is None if why is None else why in (found or "")
