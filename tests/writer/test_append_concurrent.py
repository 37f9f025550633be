"""Several writers of one entity: each number is won exactly once, and losers can go on."""

from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from threading import Barrier

import pytest
from sqlalchemy import Connection, text

from bridge.writer import Event, SequenceConflictError, append
from tests.waiting import wait_until
from tests.writer.journal import WriterJournal

SECRET = "s3cret-text"
ADD_ORDER = text("INSERT INTO orders (id) VALUES (:id)")


def _events(count: int = 1) -> list[Event]:
    return [Event(type="Changed", payload={"text": SECRET})] * count


def test_two_writers_with_the_same_expectation_have_one_winner_per_number(
    journal: WriterJournal,
) -> None:
    rounds = 20
    barrier = Barrier(2)

    found: list[tuple[int, int]] = []

    def write(writer: str) -> int:
        wins = 0
        for seen in range(rounds):
            barrier.wait(timeout=30)
            with journal.engine.begin() as connection:
                try:
                    append(connection, "x", _events(), expected_sequence_nr=seen)
                    wins += 1
                except SequenceConflictError as conflict:
                    found.append((seen, conflict.found))
                    connection.execute(ADD_ORDER, {"id": f"{writer}-{seen}"})
        return wins

    with ThreadPoolExecutor(2) as pool:
        wins = list(pool.map(write, ["a", "b"]))
    assert sum(wins) == rounds
    assert found == [(seen, seen + 1) for seen in range(rounds)]
    assert journal.numbers("x") == list(range(1, rounds + 1))
    assert len(journal.orders()) == rounds


@dataclass(frozen=True)
class _Server:
    """The database-specific query for waiting sessions."""

    session_id: str
    waiting: str


_SERVERS = {
    "pg_journal": _Server("SELECT pg_backend_pid()", "SELECT cardinality(pg_blocking_pids(:id))"),
    "maria_journal": _Server(
        "SELECT CONNECTION_ID()",
        "SELECT CAST(variable_value AS INT) * :id FROM information_schema.global_status"
        " WHERE variable_name = 'INNODB_ROW_LOCK_CURRENT_WAITS'",
    ),
    "my_journal": _Server(
        "SELECT PS_CURRENT_THREAD_ID()",
        "SELECT COUNT(*) FROM performance_schema.data_lock_waits WHERE requesting_thread_id = :id",
    ),
}


def _blocked(observer: Connection, server: _Server, session_id: int) -> bool:
    waiting = observer.scalar(text(server.waiting), {"id": session_id})
    observer.rollback()
    return bool(waiting)


@pytest.mark.parametrize(
    "name", ["pg_journal", "maria_journal", pytest.param("my_journal", marks=pytest.mark.slow)]
)
@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ"])
@pytest.mark.parametrize("expected", [0, None])
@pytest.mark.parametrize("rival_commits", [True, False])
def test_the_later_writer_waits_and_learns_the_outcome(
    request: pytest.FixtureRequest,
    name: str,
    isolation: str,
    expected: int | None,
    rival_commits: bool,
) -> None:
    journal: WriterJournal = request.getfixturevalue(name)
    server, engine = _SERVERS[name], journal.engine
    options = {"isolation_level": isolation}
    with (
        engine.connect() as rival,
        engine.connect().execution_options(**options) as later,
        engine.connect() as observer,
        ThreadPoolExecutor(1) as pool,
    ):
        append(rival, "x", _events(), expected_sequence_nr=0)
        later.execute(ADD_ORDER, {"id": "kept"})
        session_id = later.scalar(text(server.session_id))
        result: Future[int] = pool.submit(
            append, later, "x", _events(2), expected_sequence_nr=expected
        )
        wait_until(lambda: _blocked(observer, server, session_id), what="the later writer waits")
        if rival_commits:
            rival.commit()
            with pytest.raises(SequenceConflictError) as caught:
                result.result(timeout=30)
            seen = 1 if isolation == "READ COMMITTED" else 0
            assert (caught.value.expected, caught.value.found) == (0, seen)
            assert SECRET not in f"{caught.value}{caught.value.__cause__}"
        else:
            rival.rollback()
            assert result.result(timeout=30) == 2
        append(later, "y", _events(), expected_sequence_nr=0)
        later.commit()
    assert journal.numbers("x") == ([1] if rival_commits else [1, 2])
    assert journal.numbers("y") == [1]
    assert journal.orders() == ["kept"]
