"""A gap expires when no transaction can hold its id any more, and not before."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from itertools import count
from threading import Event
from typing import cast

import pytest

from bridge.core.model.positions import GapsPosition, Position
from bridge.core.model.rows import Page
from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.mysql.db.id_holders import MysqlHorizon
from bridge.journals.mysql.db.open_transactions import TransactionList
from bridge.journals.mysql.db.session import MysqlSession, connect
from tests.contracts.journal_subject import WIDE, keys
from tests.journals.mysql.subject import Client, MysqlSubject
from tests.services.mysql import database_of
from tests.waiting import wait_until

_WAIT_S = 1.0
"""With no open transaction, the in-flight transaction horizon passes in half this time."""

_INSERT = (
    "INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, timestamp_ms)"
    " VALUES ('p', %s, 'Done', '{}', 1)"
)


class _Reader:
    """A reader whose clock jumps far ahead each time it is read."""

    def __init__(self, subject: MysqlSubject) -> None:
        self._journal = GapsJournal(subject.database(), WIDE, clock_ms=count(0, 1_000).__next__)
        self._position: Position = self._journal.attach(None).position

    def read(self) -> Page:
        page = self._journal.read(self._position, settle=False)
        self._position = page.end
        return page

    @property
    def missing(self) -> int:
        assert isinstance(self._position, GapsPosition)
        return self._position.missing.size

    def keeps(self, missing: int) -> bool:
        """Return whether exactly `missing` ids stay missing over repeated polls."""
        return _stays(lambda: not self.read().rows and self.missing == missing)

    def close(self) -> None:
        self._journal.close()


def _stays(condition: Callable[[], bool]) -> bool:
    """Return whether the condition holds for all of `_WAIT_S`."""
    end_s = time.monotonic() + _WAIT_S
    while condition():
        if time.monotonic() > end_s:
            return True
        time.sleep(0.02)
    return False


@pytest.fixture
def reader(ours: MysqlSubject) -> Iterator[_Reader]:
    with closing(_Reader(ours)) as reader:
        yield reader


@pytest.fixture
def session(ours: MysqlSubject) -> Iterator[MysqlSession]:
    with connect(ours.url, "fences") as session:
        yield session


@contextmanager
def _client(subject: MysqlSubject) -> Iterator[Client]:
    with closing(Client(subject.url)) as client:
        yield client


def test_ids_of_rolled_back_events_expire_and_those_of_open_transactions_do_not(
    ours: MysqlSubject, reader: _Reader
) -> None:
    open_, undone = ours.begin(), ours.begin()
    open_.append("open", 1)
    undone.append("undone", 1)
    undone.rollback()
    ours.commit(("p", 1))
    assert keys(reader.read().rows) == [("p", 1)]
    assert reader.keeps(missing=2)
    open_.commit()
    page = reader.read()
    assert (keys(page.rows), page.late) == ([("open", 1)], ())
    wait_until(lambda: not reader.read().rows and reader.missing == 0, what="the id is given up")


def test_a_high_first_id_steps_of_fifty_and_a_thousand_rollbacks_stall_nothing(
    ours: MysqlSubject, reader: _Reader
) -> None:
    ours.run("ALTER TABLE bridge_events AUTO_INCREMENT = 30000000")
    with _client(ours) as client:
        client.execute("SET auto_increment_increment = 50, autocommit = OFF")
        for ending in ["ROLLBACK"] * 1_000 + ["COMMIT"]:
            client.execute(_INSERT, (1,))
            client.execute(ending)
    assert keys(reader.read().rows) == [("p", 1)]
    assert reader.missing > 30_000_000
    wait_until(lambda: not reader.read().rows and reader.missing == 0, what="they are given up")


def test_the_id_of_a_prepared_transaction_is_kept_when_its_session_has_ended(
    ours: MysqlSubject, reader: _Reader
) -> None:
    name = database_of(ours.url)
    with _client(ours) as client:
        client.execute("XA START %s", (name,))
        client.execute(_INSERT, (1,))
        client.execute("XA END %s", (name,))
        client.execute("XA PREPARE %s", (name,))
    ours.commit(("q", 1))
    assert keys(reader.read().rows) == [("q", 1)]
    assert reader.keeps(missing=1)
    ours.run("XA COMMIT %s", name)
    page = reader.read()
    assert (keys(page.rows), page.late) == ([("p", 1)], ())


def test_a_statement_that_has_taken_an_id_and_changed_nothing_yet_is_waited_for(
    ours: MysqlSubject, session: MysqlSession
) -> None:
    """It waits for the gap at the end of the table, which another session has locked."""
    ours.commit(("q", 1))
    with _client(ours) as locker, _client(ours) as writer, ThreadPoolExecutor(1) as pool:
        locker.execute("BEGIN")
        locker.execute("SELECT * FROM bridge_events WHERE ordering > 1 FOR UPDATE")
        writer.execute("BEGIN")
        insert = pool.submit(writer.execute, _INSERT, (1,))
        wait_until(lambda: _waits(ours, writer.id), what="the writer waits for its lock")
        fence = MysqlHorizon(session, TransactionList(session))
        assert _stays(lambda: not fence.has_passed())
        locker.execute("ROLLBACK")
        insert.result(timeout=30)
        assert _stays(lambda: not fence.has_passed())
        writer.execute("COMMIT")
        wait_until(fence.has_passed, what="the fence passes")


def _waits(subject: MysqlSubject, thread: int) -> bool:
    time.sleep(0.15)  # more frequent queries get the same cached list forever
    state = "SELECT trx_state, trx_rows_modified FROM information_schema.innodb_trx"
    return subject.run(f"{state} WHERE trx_mysql_thread_id = %s", thread) == (("LOCK WAIT", 0),)


def test_a_stale_transaction_list_is_not_trusted(ours: MysqlSubject, session: MysqlSession) -> None:
    """The server keeps its cached list while any session queries it more often than every 0.1 s."""
    with _queried_constantly(ours) as frozen, _client(ours) as writer:
        writer.execute("BEGIN")
        writer.execute(_INSERT, (1,))
        fence = MysqlHorizon(session, TransactionList(session))
        assert _stays(lambda: not fence.has_passed())
        writer.execute("COMMIT")
        frozen.set()
    wait_until(fence.has_passed, what="the fence passes")


@contextmanager
def _queried_constantly(subject: MysqlSubject) -> Iterator[Event]:
    asked, done = Event(), Event()

    def ask() -> None:
        with _client(subject) as client:
            while not done.is_set():
                client.execute("SELECT COUNT(*) FROM information_schema.innodb_trx")
                asked.set()

    with ThreadPoolExecutor(1) as pool:
        asking = pool.submit(ask)
        try:
            assert asked.wait(timeout=30)
            yield done
        finally:
            done.set()
            asking.result(timeout=30)


def test_a_session_waiting_for_an_advisory_lock_does_not_delay_expiry(
    ours: MysqlSubject, session: MysqlSession
) -> None:
    """A standby in a leader election waits like this for months."""
    lock = "/* leader */ SELECT GET_LOCK(%s, 600)"
    with _client(ours) as leader, _client(ours) as other, ThreadPoolExecutor(1) as pool:
        leader.execute(lock, (database_of(ours.url),))
        waiting = pool.submit(other.execute, lock, (database_of(ours.url),))
        try:
            wait_until(lambda: _state(ours, other.id) == "User lock", what="it waits")
            fence = MysqlHorizon(session, TransactionList(session))
            wait_until(fence.has_passed, what="the fence passes")
            assert not waiting.done()
        finally:
            leader.execute("SELECT RELEASE_LOCK(%s)", (database_of(ours.url),))
        assert waiting.result(timeout=30) == ((1,),)


def test_a_query_whose_function_inserts_is_waited_for(
    ours: MysqlSubject, session: MysqlSession
) -> None:
    insert = _INSERT.replace("%s", "1")
    ours.run(f"CREATE FUNCTION inserts() RETURNS INT DETERMINISTIC BEGIN {insert}; RETURN 1; END")
    with _client(ours) as locker, _client(ours) as writer, ThreadPoolExecutor(1) as pool:
        locker.execute("BEGIN")
        locker.execute("SELECT * FROM bridge_events FOR UPDATE")
        called = pool.submit(writer.execute, "SELECT inserts()")
        wait_until(lambda: _waits(ours, writer.id), what="the writer waits for its lock")
        fence = MysqlHorizon(session, TransactionList(session))
        assert _stays(lambda: not fence.has_passed())
        locker.execute("ROLLBACK")
        called.result(timeout=30)
    wait_until(fence.has_passed, what="the fence passes")


class _Listed:
    """A fake session that lists one writer, with the next of these commands on each query."""

    id = 1

    def __init__(self, *commands: tuple[str, str | None]) -> None:
        self._commands = iter(commands)

    def rows(self, _statement: str) -> list[tuple[object, ...]]:
        return []

    def undecoded_rows(self, _statement: str) -> list[tuple[object, ...]]:
        command, text = next(self._commands)
        return [(2, b"app", b"host", b"shop", command.encode(), 3, b"", text and text.encode())]

    def writing(self) -> frozenset[int]:
        return frozenset()


def test_a_writer_with_an_unknown_statement_is_waited_for() -> None:
    """MariaDB reports `Busy` for a session that it briefly cannot inspect."""
    insert, busy, idle = ("Query", _INSERT), ("Busy", None), ("Sleep", None)
    for seen in ((insert, busy, insert, idle), (busy, insert, busy, idle)):
        server = _Listed(*seen)
        fence = MysqlHorizon(cast(MysqlSession, server), cast(TransactionList, server))
        assert [fence.has_passed() for _ in seen[1:]] == [False, False, True]


def test_a_statement_that_is_cut_inside_a_character_is_waited_for(
    ours: MysqlSubject, session: MysqlSession
) -> None:
    """The server lists the first 100 bytes; with both paddings, one of them ends in half an ä."""
    name = database_of(ours.url)
    session.rows(f"SELECT GET_LOCK('{name}', 0)")
    with ThreadPoolExecutor(2) as pool, ExitStack() as stack:
        for padding in ("", "x"):
            other = stack.enter_context(connect(ours.url, "waiting"))
            wait = f"GET_LOCK('{name}', 60) + RELEASE_LOCK('{name}')"
            pool.submit(other.rows, f"SET @text = '{padding}{'ä' * 60}', @lock = {wait}")
            wait_until(lambda it=other: _state(ours, it.id) == "User lock", what="it waits")
        try:
            fence = MysqlHorizon(session, TransactionList(session))
            assert not fence.has_passed()
            assert session.value("SELECT 'ä'") == "ä"
        finally:
            session.rows(f"SELECT RELEASE_LOCK('{name}')")
            pool.shutdown()
    wait_until(fence.has_passed, what="the fence passes")


def _state(subject: MysqlSubject, thread: int) -> object:
    statement = "SELECT state FROM information_schema.processlist WHERE id = %s"
    return subject.run(statement, thread)[0][0]


def test_read_only_and_later_transactions_do_not_delay_expiry(
    ours: MysqlSubject, session: MysqlSession
) -> None:
    with _client(ours) as reading, _client(ours) as later:
        reading.execute("BEGIN")
        reading.execute("SELECT * FROM bridge_events")
        fence = MysqlHorizon(session, TransactionList(session))
        wait_until(fence.has_passed, what="the fence passes")
        later.execute("BEGIN")
        later.execute(_INSERT, (1,))
        assert fence.has_passed()
