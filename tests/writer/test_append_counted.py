"""Ids from the counter: without a gap, in the order of commits, and from nowhere else."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from urllib.parse import urlsplit

import pytest
from sqlalchemy import event
from sqlalchemy.exc import DBAPIError

from bridge.errors import ConfigError
from bridge.writer import Event, SequenceConflictError, append
from tests.contracts.journal_subject import Reading, keys
from tests.journals.generic.subject import CountedSubject
from tests.writer.test_other_drivers import django_connection

pytestmark = pytest.mark.servers

_WRITERS, _EACH = 4, 10
_EVENT = Event(type="Done", payload={}, tags=["a"])


@pytest.fixture(params=["postgresql", "mariadb", pytest.param("mysql", marks=pytest.mark.slow)])
def journal(request: pytest.FixtureRequest) -> Iterator[CountedSubject]:
    if request.param == "postgresql":
        url: str = request.getfixturevalue("database_url")
    else:
        url = request.getfixturevalue("mysql_database")(request.param)
    driver = {"postgresql": "psycopg", "mysql": "pymysql"}[urlsplit(url).scheme]
    with closing(CountedSubject(url.replace("://", f"+{driver}://", 1))) as subject:
        yield subject


def test_writers_at_the_same_time_leave_no_gap_and_are_read_in_the_order_of_commits(
    journal: CountedSubject,
) -> None:
    def write(entity: str) -> None:
        for nr in range(_EACH):
            with journal.engine.connect() as connection:
                append(connection, entity, [_EVENT], expected_sequence_nr=2 * nr, counted=True)
                connection.rollback()
                with pytest.raises(SequenceConflictError):
                    append(connection, entity, [_EVENT], expected_sequence_nr=9_999, counted=True)
                two = [_EVENT, _EVENT]
                append(connection, entity, two, expected_sequence_nr=2 * nr, counted=True)
                connection.commit()

    reading, got = Reading(journal), []
    with ThreadPoolExecutor(_WRITERS) as pool:
        writing = [pool.submit(write, f"entity-{n}") for n in range(_WRITERS)]
        while not all(one.done() for one in writing):
            got += reading.poll()
        for one in writing:
            one.result()
    got += reading.poll()
    assert [row.place for row in got] == [(n,) for n in range(1, 2 * _WRITERS * _EACH + 1)]
    for n in range(_WRITERS):
        mine = [key for key in keys(got) if key[0] == f"entity-{n}"]
        assert mine == [(f"entity-{n}", nr) for nr in range(1, 2 * _EACH + 1)]


def test_a_writer_that_does_not_count_is_refused(journal: CountedSubject) -> None:
    with journal.engine.connect() as connection, pytest.raises(DBAPIError, match="ordering"):
        append(connection, "p", [_EVENT], expected_sequence_nr=0)


def test_a_counter_without_its_row_is_named(journal: CountedSubject) -> None:
    journal.run("DELETE FROM bridge_counter")
    with journal.engine.connect() as connection, pytest.raises(ConfigError, match="bridge init"):
        append(connection, "p", [_EVENT], expected_sequence_nr=0, counted=True)


@pytest.mark.parametrize("journal", ["mariadb"], indirect=True)
@pytest.mark.parametrize("library", ["sqlalchemy", "django"])
def test_snapshot_isolation_does_not_apply_to_the_counter(journal, library):
    journal.run("CREATE TABLE orders (id int)")
    with ExitStack() as stack:
        if library == "django":
            opened = django_connection(journal, isolation_level="repeatable read")
            first, atomic = stack.enter_context(opened)
            stack.enter_context(atomic())
            execute = first.cursor().execute
        else:
            first = stack.enter_context(journal.engine.begin())
            execute = first.exec_driver_sql
        execute("SET innodb_snapshot_isolation = ON")
        execute("INSERT INTO orders VALUES (7)")
        execute("SELECT * FROM orders")
        with journal.engine.begin() as second:
            append(second, "b", [_EVENT], expected_sequence_nr=0, counted=True)
        with pytest.raises(SequenceConflictError):
            append(first, "b", [_EVENT], expected_sequence_nr=0, counted=True)
        append(first, "a", [_EVENT], expected_sequence_nr=0, counted=True)
        execute("INSERT INTO orders VALUES (@@innodb_snapshot_isolation)")
    assert keys(Reading(journal).poll()) == [("b", 1), ("a", 1)]
    with journal.engine.connect() as connection:
        assert connection.exec_driver_sql("SELECT id FROM orders").scalars().all() == [7, 1]


@pytest.mark.parametrize("journal", ["mariadb"], indirect=True)
def test_an_error_that_ends_the_transaction_reaches_the_caller(journal):
    def isolated(_connection, _cursor, statement, values, *_):
        return statement.replace("isolation = OFF", "isolation = ON"), values

    with journal.engine.connect() as first:
        event.listen(first, "before_cursor_execute", isolated, retval=True)
        first.exec_driver_sql("SELECT * FROM bridge_counter")
        with journal.engine.begin() as second:
            append(second, "b", [_EVENT], expected_sequence_nr=0, counted=True)
        with pytest.raises(DBAPIError, match="1020"):
            append(first, "a", [_EVENT], expected_sequence_nr=0, counted=True)
        first.rollback()
        assert append(first, "a", [_EVENT], expected_sequence_nr=0, counted=True) == 1
