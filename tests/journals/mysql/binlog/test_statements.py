"""Statements that the binlog stores as SQL text."""

import pytest

from bridge.journals.mysql.binlog.stream.normal_form import CUT_OFF, normal_form
from bridge.journals.mysql.binlog.stream.statements import (
    plain_target,
    renamed_columns,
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
        ("SET STATEMENT binlog_format=STATEMENT FOR INSERT INTO mysql.beat VALUES (1)", False),
        ("SET STATEMENT sql_mode=' FOR INSERT t' FOR DELETE FROM t", False),
        ("/*!50000 INSERT INTO t VALUES (1) */", True),
        ("INSERT /* into */ INTO /* t */ mysql.beat VALUES (1)", False),
        ("DELETE FROM t", False),
        ("CREATE TABLE t (id INT)", False),
        ("TRUNCATE t", False),
        ("BEGIN", False),
    ],
)
def test_statements_that_may_write_to_the_journal(statement: str, may_write: bool) -> None:
    assert writes(normal_form(statement), "shop", "shop") is may_write
    assert not writes(normal_form(statement.replace("shop", "other")), "other", "shop")


def test_savepoints_are_identified_by_name() -> None:
    assert savepoint(normal_form("SAVEPOINT `a b`")) == "a b"
    assert rollback_target(normal_form("ROLLBACK TO `a b`")) == "a b"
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
        ("ALTER TABLE events CONVERT PARTITION p TO TABLE t", None),
        ("ALTER TABLE events ADD COLUMN a INT, RENAME old", "renamed"),
        ("ALTER TABLE events RENAME TO old", "renamed"),
        ("ALTER TABLE events RENAME COLUMN a TO b", None),
        ("ALTER TABLE events RENAME INDEX a TO b", None),
        ("ALTER TABLE `events` CONVERT TABLE t TO PARTITION p", "not in the binary log"),
        ("ALTER TABLE shop.events IMPORT TABLESPACE", "not in the binary log"),
        ("ALTER TABLE others IMPORT TABLESPACE", None),
        ("TRUNCATE TABLE events", None),
        ("ALTER TABLE events COMMENT 'do not RENAME TO old, or IMPORT TABLESPACE'", None),
        ("ALTER TABLE events ADD a INT /* RENAME TO old */", None),
        ("ALTER TABLE events ADD `rename to old` INT", None),
        ("RENAME TABLE a TO b /* , events TO old */", None),
        ("SET STATEMENT lock_wait_timeout=1 FOR RENAME TABLE events TO old", "renamed"),
    ],
)
def test_changes_after_which_rows_are_missing_in_the_log(statement: str, why: str | None) -> None:
    found = unlogged_change(normal_form(statement), "shop", _OURS)
    assert found is None if why is None else why in (found or "")


@pytest.mark.parametrize(
    ("statement", "is_plain"),
    [
        ("INSERT INTO t (a, b) VALUES (1, NOW()), (2, 'select f(1)')", True),
        ("/* app */ REPLACE t SET a = 1 -- f(1)", True),
        ("UPDATE t AS x SET a = COALESCE(a, 0) WHERE id IN (1, 2)", True),
        ("SET STATEMENT binlog_format=STATEMENT FOR INSERT INTO t VALUES (1)", True),
        ("INSERT INTO t VALUES ('it\\'s store(1)')", True),
        ("INSERT INTO t VALUES (store(1))", False),
        ("INSERT INTO t VALUES (`now`())", False),
        ("INSERT INTO t VALUES (shop . now())", False),
        ("INSERT INTO t VALUES (store /* x */ (1))", False),
        ("INSERT INTO t VALUES (1 /*!50000 + store(1) */)", False),
        ("INSERT INTO t VALUES ('\\'', store(1), '')", False),
        ("""INSERT INTO t VALUES ("'", store(1), "'")""", False),
        ("INSERT INTO t SELECT * FROM some_view", False),
        ("UPDATE t, u SET u.a = 1", False),
        ("UPDATE t JOIN u ON t.a = u.a SET u.a = 1", False),
        ("INSERT INTO t VALUES (1)" + CUT_OFF, False),
        ("SELECT store(1)", False),
        ("DELETE FROM t WHERE id IN (1, 2)", True),
        ("DELETE FROM t WHERE id = store(1)", False),
        ("DELETE FROM t, u USING t JOIN u", False),
        ("DELETE FROM t USING u AS t", False),
        ("DELETE t FROM t JOIN u", False),
    ],
)
def test_statements_that_use_only_their_table(statement: str, is_plain: bool) -> None:
    assert plain_target(normal_form(statement), "shop") == (("shop", "t") if is_plain else None)


@pytest.mark.parametrize(
    ("statement", "renamed"),
    [
        ("ALTER TABLE events RENAME COLUMN A TO `b c`, CHANGE d e INT", {"a": "b c", "d": "e"}),
        ("alter table shop.events change column `a` `b` text comment 'change x y'", {"a": "b"}),
        ("ALTER TABLE events DROP COLUMN a, ADD COLUMN b INT", {}),
        ("ALTER TABLE others RENAME COLUMN a TO b", {}),
    ],
)
def test_renamed_columns(statement: str, renamed: dict[str, str]) -> None:
    assert renamed_columns(normal_form(statement), "shop", _OURS) == renamed


def test_the_sessions_mode_decides_what_is_quoted() -> None:
    ansi_quotes, no_backslash_escapes = 1 << 2, 1 << 20
    assert unlogged_change(normal_form('RENAME TABLE "events" TO old', ansi_quotes), "shop", _OURS)
    statement = "INSERT INTO t VALUES ('\\', store(1), '\\')"
    assert plain_target(normal_form(statement, no_backslash_escapes), "shop") is None
