"""Attaching to a journal under concurrent writes loses and duplicates nothing."""

import json
import random
import threading
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import psycopg
import pytest

from tests.hostile.events import Event, EventId
from tests.hostile.plans import ALL_EVENTS
from tests.hostile.targets import ACTOR_TS_COLUMNS, ACTOR_TS_OUTBOX, Target
from tests.hostile.writers import HostileWriters
from tests.integration.foreign import Environment, ForeignStage, foreign_stage
from tests.integration.stage import TAG, event_ids, rows
from tests.services import KafkaBroker
from tests.waiting import wait_until

_SETUP, _OPERATOR = 3, 6
_WRITING_LIMIT_S = 120.0
_ENDLESS = 1_000_000
_SLOW = pytest.mark.slow
_BOTH = [ACTOR_TS_OUTBOX, ACTOR_TS_COLUMNS]

_A_DAY_MS = 86_400_000
_YESTERDAY_ENDS_MS = int(time.time()) * 1000 - _A_DAY_MS
"""Everything that a test writes now belongs to the later partition."""

_PARTITIONED = (
    "CREATE TABLE events (persistence_id text NOT NULL, sequence_nr bigint NOT NULL, "
    "payload text NOT NULL, tags text, timestamp bigint NOT NULL, "
    "PRIMARY KEY (persistence_id, sequence_nr, timestamp)) PARTITION BY RANGE (timestamp)",
    "CREATE TABLE events_past PARTITION OF events "
    f"FOR VALUES FROM (MINVALUE) TO ({_YESTERDAY_ENDS_MS})",
    f"CREATE TABLE events_now PARTITION OF events FOR VALUES FROM ({_YESTERDAY_ENDS_MS}) "
    "TO (MAXVALUE)",
    *ACTOR_TS_OUTBOX.foreign_tables[1:],
)
_TO_THE_PAST = f"UPDATE events SET timestamp = timestamp - {7 * _A_DAY_MS}"
_TO_THE_PRESENT = f"UPDATE events SET timestamp = timestamp + {7 * _A_DAY_MS}"
_ODD = "sequence_nr % 2 = 1"
_IN_THE_PAST = f"timestamp < {_YESTERDAY_ENDS_MS}"


class _Moves(NamedTuple):
    """A partitioned table, and the statements that move its rows to the other partition."""

    tables: tuple[str, ...]
    away: str
    back: str


_BY_TIME = _Moves(
    _PARTITIONED,
    f"{_TO_THE_PAST} WHERE NOT {_IN_THE_PAST}",
    f"{_TO_THE_PRESENT} WHERE {_IN_THE_PAST}",
)
_BY_FLAG = _Moves(
    (
        "CREATE TABLE events (persistence_id text NOT NULL, sequence_nr bigint NOT NULL, "
        "payload text NOT NULL, tags text, timestamp bigint NOT NULL, "
        "archived boolean NOT NULL DEFAULT false, "
        "PRIMARY KEY (persistence_id, sequence_nr, archived)) PARTITION BY LIST (archived)",
        "CREATE TABLE events_past PARTITION OF events FOR VALUES IN (true)",
        "CREATE TABLE events_now PARTITION OF events FOR VALUES IN (false)",
        *ACTOR_TS_OUTBOX.foreign_tables[1:],
    ),
    "UPDATE events SET archived = true WHERE NOT archived",
    "UPDATE events SET archived = false WHERE archived",
)
"""To the trigger, a row with another time is a new event that reuses a number, and is parked."""

_NUMBERING = (
    *ACTOR_TS_OUTBOX.foreign_tables,
    "CREATE TABLE heads (persistence_id text PRIMARY KEY, n bigint NOT NULL)",
    # Waits inside the trigger for other writers of the same entity, so any value assigned earlier,
    # such as a column default, is out of order.
    """
    CREATE FUNCTION number_event() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
      INSERT INTO heads VALUES (NEW.persistence_id, 1)
      ON CONFLICT (persistence_id) DO UPDATE SET n = heads.n + 1 RETURNING n INTO NEW.sequence_nr;
      NEW.payload := replace(NEW.payload, '"?"', NEW.sequence_nr::text);
      RETURN NEW;
    END $$
    """,
    "CREATE TRIGGER number_event BEFORE INSERT ON events FOR EACH ROW "
    "EXECUTE FUNCTION number_event()",
)
_INSERT_UNNUMBERED = (
    "INSERT INTO events (persistence_id, sequence_nr, payload, tags, timestamp) "
    "VALUES (%s, 0, %s, %s, %s)"
)


def _name(value: object) -> str | None:
    return value.name if isinstance(value, Target) else None


@pytest.fixture
def environment(tmp_path: Path, database_url: str, kafka: KafkaBroker, app: str) -> Environment:
    """On the shared servers."""
    return Environment(tmp_path, database_url, kafka.bootstrap_servers, app)


class _Aged(Target):
    """A journal with older events that the hostile writers do not know about."""

    def stored(self, url: str) -> dict[EventId, tuple[tuple[str, ...], bytes]]:
        """Return only the hostile writers' events."""
        found = super().stored(url).items()
        return {event_id: rest for event_id, rest in found if "past" not in event_id.persistence_id}


@_SLOW
@pytest.mark.timeout(600)
@pytest.mark.parametrize("target", _BOTH, ids=_name)
def test_a_running_writer_notices_nothing_and_loses_nothing(
    target: Target, environment: Environment
) -> None:
    """bridge is installed under load, and the relay is killed during the backfill."""
    past, part = 20_000, 5_000
    aged = _Aged(**vars(target))
    with foreign_stage(environment, aged, relay={"batch_max_records": 200}) as stage:
        earlier = [e for n in range(past // 100) for e in rows(f"past-{n}", 100, tags=[ALL_EVENTS])]
        stage.append(earlier)
        # Few writers: the lock cannot be acquired if a long transaction is always open.
        writers = HostileWriters(stage.writer_url, aged, _ENDLESS, writers=2)
        writers.start()
        try:
            writers.wait_for_more(part)
            stage.attach()
            backfill = stage.backfill_events()
            stage.kill_a_relay_early()
            before = len(stage.attached_at())
            with stage.relay() as relay:
                earlier += rows("past-1", 3, start=101, tags=[ALL_EVENTS])
                stage.append(earlier[-3:])
                writers.wait_for_more(part)
                wait_until(
                    lambda: len(stage.attached_at()) > before, 60, "the second relay attached"
                )
                written = earlier + _end(writers)
                assert relay.terminate() == 0
        finally:
            writers.abandon()
        stage.catch_up()
        assert len(backfill) >= past + part
        assert len(written) - len(backfill) >= part
        assert stage.attached_at()[before].startswith("backfill by time, after")
        stage.require_sound(written, unordered=backfill)
        _require_backfill_first(stage, backfill)


def _end(writers: HostileWriters) -> list[Event]:
    """Stop each writer after its current transaction; return all committed events."""
    writers.abandon()
    return writers.ground_truth(0)


def _require_backfill_first(stage: ForeignStage, backfill: set[EventId]) -> None:
    ids = event_ids(stage.records(ALL_EVENTS))
    assert set(ids[: len(backfill)]) == backfill
    continued = {event_id.persistence_id for event_id in ids[len(backfill) :]}
    assert continued & {event_id.persistence_id for event_id in backfill}


@pytest.mark.parametrize(
    "target", [pytest.param(ACTOR_TS_OUTBOX, marks=_SLOW), ACTOR_TS_COLUMNS], ids=_name
)
@pytest.mark.slow
def test_sequence_numbers_assigned_by_the_writers_own_trigger_stay_in_order(
    target: Target, environment: Environment
) -> None:
    target = replace(target, foreign_tables=_NUMBERING)
    with foreign_stage(environment, target) as stage:
        before = _write_unnumbered(stage, 50)
        stage.attach()
        with stage.relay() as relay:
            wait_until(stage.attached_at, 60, "the relay is attached")
            after = _write_unnumbered(stage, 400)
            assert relay.terminate() == 0
        stage.catch_up()
        written = _stored(stage)
        assert len(written) == before + after
        stage.require_sound(written)


def _write_unnumbered(stage: ForeignStage, at_least: int) -> int:
    """Let six sessions contend for three entities; return the number of committed events."""
    committed: list[int] = []

    def write(seed: int) -> None:
        rng = random.Random(seed)
        with stage.connect(autocommit=True) as connection:
            while sum(committed) < at_least:
                entities = sorted(rng.choices(("a", "b", "c"), k=rng.randint(1, 4)))
                undo = rng.random() < 0.2
                with connection.transaction(force_rollback=undo):
                    for entity in entities:
                        _insert_unnumbered(connection, entity, seed)
                    connection.execute("SELECT pg_sleep(%s)", [rng.choice((0, 0, 0.01))])
                committed.append(0 if undo else len(entities))

    _run_all([threading.Thread(target=write, args=(seed,)) for seed in range(6)])
    return sum(committed)


def _insert_unnumbered(
    connection: psycopg.Connection[tuple[object, ...]], pid: str, n: int
) -> None:
    payload = json.dumps({"id": [pid, "?"], "cause": None, "writer": n})
    now_ms = time.time_ns() // 1_000_000
    connection.execute(_INSERT_UNNUMBERED, [pid, payload, TAG, now_ms])


def _run_all(threads: Sequence[threading.Thread]) -> None:
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def _stored(stage: ForeignStage) -> list[Event]:
    """Return the journal's contents as events."""
    stored = stage.target.stored(stage.url).items()
    events = [
        Event(event_id, tags, None, json.loads(payload)["writer"])
        for event_id, (tags, payload) in stored
    ]
    assert [event.payload for event in events] == [payload for _, (_, payload) in stored]
    return events


@pytest.mark.parametrize(
    ("target", "moves"),
    [
        pytest.param(ACTOR_TS_OUTBOX, _BY_FLAG, marks=_SLOW, id=ACTOR_TS_OUTBOX.name),
        pytest.param(ACTOR_TS_COLUMNS, _BY_TIME, id=ACTOR_TS_COLUMNS.name),
    ],
)
def test_rows_moved_between_partitions_are_not_duplicated(
    target: Target, moves: _Moves, environment: Environment
) -> None:
    """Rows are moved with a relay running, with none running, and back again."""
    target = replace(target, foreign_tables=moves.tables)
    with foreign_stage(environment, target) as stage:
        stage.attach()
        writers = HostileWriters(stage.writer_url, target, 2_000, writers=4)
        with stage.relay() as relay:
            wait_until(stage.attached_at, 60, "the relay is attached")
            writers.start()
            try:
                while writers.running:
                    writers.wait_for_more(150)
                    relay.check_alive()
                    _move_to_and_fro(stage, moves)
                written = writers.ground_truth(_WRITING_LIMIT_S)
            finally:
                writers.abandon()
            assert _move_to_and_fro(stage, moves) > 0
            assert relay.terminate() == 0
        assert stage.execute(moves.away) > 0
        stage.catch_up()
        assert stage.execute(moves.back) > 0
        stage.catch_up()
        stage.require_sound(written, rewritten=True)


@pytest.mark.slow
def test_a_row_that_its_time_moves_is_parked_and_not_duplicated(environment: Environment) -> None:
    target = replace(ACTOR_TS_OUTBOX, foreign_tables=_PARTITIONED)
    with foreign_stage(environment, target) as stage:
        stage.attach()
        stage.append(rows("moved", 1))
        stage.catch_up()
        assert stage.execute(_TO_THE_PAST) == 1
        stage.bridge.end_of_run("relay", "--until-caught-up")
        [parked] = stage.bridge.end_of_run("dlq", "list", "--json").json["orders"]["parked"]
        assert "moved" in parked["persistence_id"]
        assert event_ids(stage.records(TAG)) == [EventId("moved", 1)]


def _move_to_and_fro(stage: ForeignStage, moves: _Moves) -> int:
    """Move all rows to the earlier partition and half of them back; return how many came back."""
    stage.execute(moves.away)
    return stage.execute(f"{moves.back} AND {_ODD}")


@pytest.mark.slow
def test_a_backfill_row_moved_after_its_publication_is_not_published_again(
    environment: Environment,
) -> None:
    target = replace(ACTOR_TS_COLUMNS, foreign_tables=_PARTITIONED)
    with foreign_stage(environment, target) as stage:
        backfill = [event for n in range(5) for event in rows(f"e-{n}", 40)]
        stage.append(backfill)
        stage.attach()
        stage.catch_up()
        live = rows("e-1", 3, start=41)
        stage.append(live)
        assert stage.execute(f"{_TO_THE_PAST} WHERE NOT {_IN_THE_PAST}") == len(backfill + live)
        stage.catch_up()
        assert stage.backfill_events() == {event.id for event in backfill}
        stage.require_sound(backfill + live, rewritten=True)


@pytest.mark.parametrize(
    "target", [ACTOR_TS_OUTBOX, pytest.param(ACTOR_TS_COLUMNS, marks=_SLOW)], ids=_name
)
@pytest.mark.slow
def test_rows_written_while_triggers_are_disabled_are_reported_and_recovered(
    target: Target, environment: Environment
) -> None:
    with foreign_stage(environment, target) as stage:
        stage.append(rows("old", 2))
        stage.attach()
        seen = rows("p", 3)
        stage.append(seen)
        stage.catch_up()
        stage.execute("ALTER TABLE events DISABLE TRIGGER ALL")
        stage.append(rows("past-the-trigger", 5))
        _require_reported(stage, bypassed=5)
        refused = stage.bridge.end_of_run("relay", "--until-caught-up")
        assert (refused.code, "disabled" in refused.err) == (_SETUP, True), refused
        stage.attach()  # repairs the trigger, and finds the rows
        stage.append(rows("p", 2, start=4))
        refused = stage.bridge.end_of_run("relay", "--until-caught-up")
        assert (refused.code, "cursors reanchor" in refused.err) == (_OPERATOR, True), refused
        stage.bridge.run("cursors", "reanchor", "--yes")
        stage.catch_up()
        assert len(set(ids := event_ids(stage.records(TAG)))) == len(ids) == 2 + 3 + 5 + 2
        stage.bridge.verify()


def _require_reported(stage: ForeignStage, *, bypassed: int) -> None:
    """Assert that `status` requires a decision and `check` reports a setup error."""
    status = stage.bridge.end_of_call("status", "--json")
    assert status.code == _OPERATOR, status
    checked = stage.bridge.end_of_call("check", "--connect", "--json")
    assert checked.code == _SETUP, checked
    errors = [c["what"] for c in checked.json["checks"] if c["level"] == "error"]
    assert any("disabled" in what for what in errors), errors
    assert status.json["journals"][0]["bypassed"] == {"rows": bypassed, "at_least": False}
