"""The statements that lock what a query reads keep its text and its parameters."""

import pytest

from bridge.projections.stores.dialects.mysql_probes import Probes
from bridge.projections.stores.locking_sql import query_of
from bridge.projections.stores.repeats import SmallerBatchesError


def _locking(sql, values=None, vendor="postgresql"):
    before, sql = query_of(sql, vendor).locking({"t"}, values)
    return [(" ".join(text.split()), own) for text, own in before], " ".join(sql.split())


@pytest.mark.parametrize(
    ("sql", "tables"),
    [
        ('SELECT "from" FROM app."T" AS x JOIN u ON x.a = u.a, v', {"t", "u", "v"}),
        ("SELECT 'FROM x', $a$ FROM y $a$, E'\\' FROM z' FROM t -- , w", {"t"}),
        ("SELECT extract(day FROM at), a IS DISTINCT FROM b FROM t, unnest(c)", {"t"}),
        ("(SELECT a FROM t) UNION SELECT a FROM u UNION SELECT a FROM v", {"t", "u", "v"}),
        ("SELECT max(sequence_nr) FROM bridge_events", set()),
    ],
)
def test_the_tables_of_a_query_are_found(sql, tables):
    assert query_of(sql, "postgresql").tables == tables


@pytest.mark.parametrize(
    "sql",
    [
        "WITH x AS (SELECT n FROM t) UPDATE t SET n = 1",
        "INSERT INTO u SELECT n FROM t",
    ],
)
def test_a_statement_that_writes_is_no_query(sql):
    assert query_of(sql, "postgresql") is None


def test_a_query_that_may_have_an_effect_is_not_run_twice():
    assert query_of("SELECT max(n) FROM t WHERE a IN (1)", "postgresql").is_repeatable
    assert not query_of("SELECT send_mail(n) FROM t", "postgresql").is_repeatable


def test_only_the_written_table_is_locked_on_postgresql():
    sql = "SELECT x.n FROM t x JOIN u ON u.a = x.a WHERE x.a IN (SELECT a FROM t)"
    assert _locking(sql) == ([], f"{sql} FOR NO KEY UPDATE OF x")


def test_a_query_with_a_lock_of_its_own_is_left_alone():
    assert _locking("SELECT n FROM t FOR SHARE") == ([], "SELECT n FROM t FOR SHARE")


def test_a_total_among_the_columns_does_not_keep_the_row_from_its_lock():
    sql = "SELECT n, (SELECT sum(n) FROM t c WHERE c.up = t.id) FROM t LEFT JOIN u ON u.a = t.a"
    assert _locking(sql) == ([], f"{sql} FOR NO KEY UPDATE OF t")


def test_the_lock_of_an_outer_join_keeps_the_limit():
    rows = "FROM u LEFT OUTER JOIN t ON u.a = t.a ORDER BY u.a LIMIT 1"
    [(lock, _)], _ = _locking(f"SELECT t.n {rows}")
    assert f"SELECT t.ctid {rows}" in lock


@pytest.mark.parametrize(("marks", "own"), [(("%s",) * 3, "%s"), (("$1", "$2", "$3"), "$1")])
def test_the_lock_of_an_aggregate_gets_the_parameters_of_its_filter(marks, own):
    sql = "SELECT sum(n) + {} FROM t WHERE a = {} LIMIT {}".format(*marks)
    rows = f"ARRAY(SELECT t.ctid FROM t WHERE a = {own} )"
    lock = f"SELECT 1 FROM t WHERE ctid = ANY({rows}) FOR NO KEY UPDATE"
    assert _locking(sql, (1, 2, 3)) == ([(lock, (2,))], sql)


def _probes(sql, all_values):
    """Return the probes of a statement on a table whose key is (a, b), and the SQL to run."""
    probes = []

    def run(statement, values):
        if "key_column_usage" in statement:
            return [("PRIMARY", None, None, column, column) for column in "ab"]
        probes.append((" ".join(statement.split()), values))
        return []

    return probes, Probes().lock_rows(sql, all_values, run)


def test_mysql_tests_the_rows_of_each_update():
    sql = "UPDATE `t` SET n = (SELECT %s FROM u WHERE b = 'WHERE') WHERE a = %s"
    lock = "SELECT 1 FROM `t` WHERE a = %s FOR UPDATE NOWAIT"
    assert _probes(sql, [(1, 2), (3, 4)]) == ([(lock, (2,)), (lock, (4,))], sql)
    assert _probes("SELECT n FROM t FOR UPDATE;", [()])[1].endswith("FOR UPDATE NOWAIT;")


def test_mysql_tests_the_keys_of_all_inserted_rows_at_once():
    sql = "INSERT INTO t (n, `B`, a) VALUES (f(%s, 1), 'x,)', %s), (0, %s, 7) AS new"
    rows = ", ".join(["(%s, 'x,)'), (7, %s)"] * 2)
    lock = f"SELECT 1 FROM t WHERE (`a`, `b`) IN ({rows}) FOR UPDATE NOWAIT"
    assert _probes(sql, [(1, 2, 3), (4, 5, 6)]) == ([(lock, (2, 3, 5, 6))], sql)


@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO t (a, b) VALUES (uuid(), 1)",
        "INSERT INTO t (a, b) SELECT a, b FROM u",
        "UPDATE t JOIN u ON u.a = t.a SET t.n = 1 WHERE u.b = 1",
        "CALL other.add_one(1)",
    ],
)
def test_a_write_whose_rows_are_unknown_begins_a_batch_on_mysql(sql):
    with pytest.raises(SmallerBatchesError):
        _probes(sql, [()])
