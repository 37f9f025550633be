"""An ORM session as `tx` commits with the offset, and its failures belong to their events."""

import dataclasses
import functools
from contextlib import suppress

import pytest
from sqlalchemy import select, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from bridge.errors import ConfigError, OperatorError
from bridge.projections import Dispatcher, MemoryStore, Projection, SqlStore
from bridge.testing import ProjectionTester, make_events
from bridge.writer import Event
from tests.projections.handlers.test_handlers import ALL, BAD, Model, project
from tests.projections.stores.databases import DATABASES, url_of


@pytest.fixture(params=DATABASES)
def model(request):
    return Model(url_of(request, request.param))


class Base(DeclarativeBase):
    pass


class Applied(Base):
    __tablename__ = "applied"
    n: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)


class Taken(Base):
    __tablename__ = "taken"
    n: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)


def _rows(event):
    return [Applied(n=event.sequence_nr), *([Taken(n=1)] if event.sequence_nr == BAD else [])]


async def adds(event, tx: AsyncSession):
    tx.add_all(_rows(event))


def adds_plainly(event, tx: Session):
    tx.add_all(_rows(event))


async def adds_a_batch(events, tx: AsyncSession):
    tx.add_all(row for event in events for row in _rows(event))


async def flushes(event, tx: AsyncSession):
    tx.add_all(_rows(event))
    await tx.flush()


def commits(event, tx: Session):
    tx.add_all(_rows(event))
    tx.commit()


def _at(function, lines_below=0):
    line = function.__code__.co_firstlineno + lines_below
    return (
        rf"IntegrityError at test_sessions.py:{line} \((SQLSTATE 23|SQLITE_CONSTRAINT|error 1062)"
    )


@pytest.mark.parametrize(
    ("handler", "lines_below"), [(adds, 0), (adds_plainly, 0), (flushes, 2), (commits, 2)]
)
@pytest.mark.sampled
def test_a_failed_flush_is_attributed_to_its_event(model, handler, lines_below):
    model.assert_stops_at_the_bad_event(handler, _at(handler, lines_below))


def test_a_failed_flush_in_a_dispatcher_names_the_registered_function(model):
    handler = Dispatcher()

    async def retyped(event, tx):
        await handler(dataclasses.replace(event, type="t"), tx)

    handler.on("t")(adds)
    with pytest.raises(OperatorError, match=rf"'anna'/{BAD} .*{_at(adds)}"):
        project(retyped, SqlStore(model.url))
    assert model.applied() == ALL[: BAD - 1]


def test_a_failed_flush_of_a_batch_is_attributed_to_its_event(model):
    with pytest.raises(OperatorError, match=rf"'anna'/{BAD} .*{_at(adds_a_batch)}"):
        project(None, SqlStore(model.url), batch_handler=adds_a_batch)
    assert model.applied() == ALL[: BAD - 1]


def test_a_deadlock_in_the_flush_uses_no_attempt(database_url):
    model = Model(database_url)
    model.run("CREATE SEQUENCE tries")
    model.run("""
        CREATE FUNCTION deadlock() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
          IF nextval('tries') <= 3 THEN RAISE deadlock_detected; END IF;
          RETURN NEW;
        END $$;
        CREATE TRIGGER deadlock BEFORE INSERT ON applied FOR EACH ROW EXECUTE FUNCTION deadlock()
    """)

    async def handler(event, tx: AsyncSession):
        tx.add(Applied(n=event.sequence_nr))

    project(handler, SqlStore(model.url))  # which allows two attempts
    assert model.applied() == ALL


def _rolls_back(tx):
    tx.rollback()


def _closes(tx):
    tx.close()


def _hides_a_failed_flush(tx):
    with suppress(IntegrityError):
        tx.add(Taken(n=1))
        tx.flush()


def _commits_and_raises(tx):
    tx.commit()
    raise KeyError


@pytest.mark.parametrize(
    ("mistake", "why"),
    [
        (_rolls_back, "rolled back"),
        (_closes, "closed"),
        (_hides_a_failed_flush, "begin_nested"),
        (_commits_and_raises, "KeyError"),
    ],
)
@pytest.mark.sampled
def test_a_misused_session_loses_nothing(model, mistake, why):
    async def handler(event, tx: AsyncSession):
        tx.add(Applied(n=event.sequence_nr))
        if event.sequence_nr == BAD:
            await tx.run_sync(mistake)

    model.assert_stops_at_the_bad_event(handler, why)


def test_a_savepoint_confines_a_failed_flush_and_may_stay_open(model):
    def handler(event, tx: Session):
        with suppress(IntegrityError), tx.begin_nested():
            tx.add(Taken(n=1))
        tx.begin_nested()
        tx.add(Applied(n=event.sequence_nr))

    project(handler, SqlStore(model.url))
    assert model.applied() == ALL


def test_a_decorator_that_opens_its_own_session_still_gets_the_connection(model):
    def with_own_session(function):
        @functools.wraps(function)
        def wrapper(event, tx):
            with Session(tx) as session:
                function(event, session)
                session.flush()

        return wrapper

    @with_own_session
    def handler(event, tx: Session):
        tx.add(Applied(n=event.sequence_nr))

    project(handler, SqlStore(model.url))
    assert model.applied() == ALL


class OwnSession(Session):
    def delete_applied(self):
        for row in self.scalars(select(Applied)):
            self.delete(row)


def clears(tx: OwnSession):
    tx.delete_applied()


async def clears_async(tx: AsyncSession):
    await tx.delete(await tx.get(Applied, 1))


@pytest.mark.parametrize("on_reset", [clears, clears_async])
def test_on_reset_gets_a_session(on_reset):
    projection = Projection("p", ["t"], adds, SqlStore("sqlite://"), on_reset=on_reset)
    with ProjectionTester(projection, Base.metadata) as tester:
        tester.apply(make_events("anna", Event(type="t", payload={})))
        assert tester.query(select(Applied)) == [(1,)]
        tester.reset()
        assert tester.query(text("SELECT * FROM applied")) == []


def test_a_session_that_cannot_work_is_refused():
    def plain(event, tx: AsyncSession): ...

    with pytest.raises(ConfigError, match="is not async, but takes AsyncSession"):
        Projection("p", ["t"], plain, SqlStore("sqlite://"))
    with pytest.raises(ConfigError, match="a MemoryStore has no ORM session"):
        Projection("p", ["t"], adds, MemoryStore())
