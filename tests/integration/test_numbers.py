"""Ids that the writers' transactions skip, for any reason, do not block the relay."""

import psycopg
import pytest

from tests.hostile.targets import BRIDGE
from tests.integration.conftest import LONG_SESSIONS, StageFactory
from tests.integration.stage import Stage, event_ids, rows
from tests.tiers import slow
from tests.waiting import wait_until

_PROMPT_S = 5.0


def _undo(stage: Stage, times: int) -> None:
    with stage.connect() as connection:
        for _ in range(times):
            BRIDGE.append(connection, rows("undone", 1))
            connection.rollback()


@pytest.mark.parametrize("times", [*slow(1), 1000])
def test_rolled_back_inserts_block_nothing(make_stage: StageFactory, times: int) -> None:
    stage = make_stage(more=LONG_SESSIONS)
    first, second = rows("a", 10), rows("a", 1, start=11)
    with stage.relay() as relay:
        _undo(stage, times)
        stage.append(first)
        stage.wait_for(first)
        started = relay.printed()  # it logs when brokers are slow to learn of new topics
        _undo(stage, times)  # the highest ids are missing too
        stage.append(second)
        stage.wait_for(second, _PROMPT_S)
        relay.check_alive()
        assert '"error"' not in relay.printed().removeprefix(started)
    assert event_ids(stage.records()) == [event.id for event in first + second]


def test_a_first_id_of_thirty_million_needs_no_special_handling(stage: Stage) -> None:
    with psycopg.connect(stage.url) as connection:
        connection.execute("ALTER SEQUENCE bridge_events_ordering_seq RESTART 30000000")
    events = rows("a", 10)
    with stage.relay() as relay:
        wait_until(lambda: "attached" in relay.printed(), 60, "the relay is at work")
        stage.append(events)
        stage.wait_for(events, _PROMPT_S + 5)
        assert relay.peak_bytes() < 150 * 1024 * 1024
    stage.judge()


def test_cached_ids_are_refused_because_they_give_no_order(stage: Stage) -> None:
    with psycopg.connect(stage.url) as connection:
        connection.execute("ALTER SEQUENCE bridge_events_ordering_seq INCREMENT 50 CACHE 100")
    stage.append(rows("a", 1))
    with stage.relay() as relay:
        assert relay.wait() == 3
    assert "bridge_events_ordering_seq" in relay.printed()
    assert stage.records() == []
    with psycopg.connect(stage.url) as connection:
        connection.execute("ALTER SEQUENCE bridge_events_ordering_seq INCREMENT 50 CACHE 1")
    stage.bridge.run("relay", "--until-caught-up")
    stage.judge()
