"""SQLite journals through the whole relay into a real broker, run by the command line."""

import json
from collections import Counter
from pathlib import Path

import pytest

from bridge.journals.sqlite.db.table import SqliteTable
from tests.hostile.relays import Bridge
from tests.journals.sqlite.subject import ACTOR_TS, BRIDGE, SqliteSubject
from tests.kafka.test_contract import read_committed
from tests.services import KafkaBroker


def _bridge(config: Path, *arguments: str, code: int = 0) -> str:
    ended = Bridge(config, config.with_suffix(".log")).end_of_run(*arguments)
    assert ended.work_code == code, ended.err
    return ended.out


def _configured(
    folder: Path, kafka: KafkaBroker, app: str, table: SqliteTable
) -> tuple[SqliteSubject, Path]:
    """Create an empty journal and a configuration for it."""
    subject = SqliteSubject(folder / "journal.db", table)
    config = folder / "bridge.yaml"
    config.write_text(
        json.dumps(
            {
                "app": app,
                "kafka": {"bootstrap_servers": kafka.bootstrap_servers},
                "journals": {"orders": {"url": subject.url, "layout": table.layout_name}},
                "topics": {"partitions": 3, "replication_factor": 1},
            }
        )
    )
    return subject, config


def _read(servers: str, topic: str) -> list[str]:
    """Return the ids of committed records, partition by partition."""
    found = read_committed(servers, topic)
    return [dict(record.headers)["ce_id"] for record in found]


@pytest.mark.parametrize(
    "table", [BRIDGE, pytest.param(ACTOR_TS, marks=pytest.mark.slow)], ids=["bridge", "actor-ts"]
)
def test_every_row_is_published_once_over_several_runs(
    kafka: KafkaBroker, app: str, tmp_path: Path, table: SqliteTable
) -> None:
    subject, config = _configured(tmp_path, kafka, app, table)
    if table is ACTOR_TS:
        subject.commit(("history", 1))
    _bridge(config, "init")
    events = [("history", 1)] if table is ACTOR_TS else []
    for run in range(3):
        added = [(pid, nr) for pid in "abc" for nr in range(run * 20 + 1, run * 20 + 21)]
        subject.commit(*added)
        events += added
        _bridge(config, "relay", "--until-caught-up")
    ids = _read(kafka.bootstrap_servers, f"{app}.a")
    assert Counter(ids) == Counter(f"{pid}/{nr}" for pid, nr in events)
    for pid in "abc":
        numbers = [int(id_.split("/")[1]) for id_ in ids if id_.startswith(f"{pid}/")]
        assert numbers == sorted(numbers)


@pytest.mark.parametrize(
    "table", [pytest.param(BRIDGE, marks=pytest.mark.slow), ACTOR_TS], ids=["bridge", "actor-ts"]
)
def test_relaying_resumes_from_a_restored_file_with_new_writes(
    kafka: KafkaBroker, app: str, tmp_path: Path, table: SqliteTable
) -> None:
    subject, config = _configured(tmp_path, kafka, app, table)
    if table is ACTOR_TS:
        subject.commit(("history", 1))
    _bridge(config, "init")
    subject.commit(("a", 1), ("b", 1))
    _bridge(config, "relay", "--until-caught-up")
    subject.save_copy()
    subject.commit(("a", 2), ("a", 3), ("a", 4))
    _bridge(config, "relay", "--until-caught-up")
    subject.restore_copy()
    subject.commit(("a", 2), ("b", 2), timestamp_ms=2_000)
    _bridge(config, "relay", "--until-caught-up", code=6)
    _bridge(config, "cursors", "reanchor", "--yes")
    subject.commit(("a", 3), ("b", 3), timestamp_ms=3_000)
    _bridge(config, "relay", "--until-caught-up")
    ids = Counter(_read(kafka.bootstrap_servers, f"{app}.a"))
    once = ["a/1", "a/4", "b/1", "b/2", "b/3", *(["history/1"] if table is ACTOR_TS else [])]
    assert ids == Counter(once + ["a/2", "a/3"] * 2)
    report = json.loads(_bridge(config, "verify", "--json"))
    assert (report["lost"], report["late"]) == (3, 2)
    assert list(report["coverage"]["given_up"]) == ["events_lost"]


def test_a_parked_event_is_released_once_its_copy_is_corrected(
    kafka: KafkaBroker, app: str, tmp_path: Path
) -> None:
    subject, config = _configured(tmp_path, kafka, app, ACTOR_TS)
    _bridge(config, "init")
    subject.run("INSERT INTO events VALUES ('p', 1, '{}', 'a', 'soon')")
    subject.commit(("p", 2), ("q", 1))
    _bridge(config, "relay", "--until-caught-up")
    assert _read(kafka.bootstrap_servers, f"{app}.a") == ["q/1"]
    subject.run("UPDATE bridge_outbox SET timestamp = 7 WHERE timestamp IS NULL")
    _bridge(config, "dlq", "replay", "p", "--wait", "0", code=6)  # no relay is running to respond
    _bridge(config, "relay", "--until-caught-up")
    assert sorted(_read(kafka.bootstrap_servers, f"{app}.a")) == ["p/1", "p/2", "q/1"]


@pytest.mark.parametrize("paused", [False, True], ids=["missed", "paused"])
def test_the_advice_after_a_lost_trigger_publishes_every_event_once(
    kafka: KafkaBroker, app: str, tmp_path: Path, paused: bool
) -> None:
    subject, config = _configured(tmp_path, kafka, app, ACTOR_TS)
    _bridge(config, "init")
    subject.commit(("p", 1))
    _bridge(config, "relay", "--until-caught-up")
    subject.run("DROP TRIGGER bridge_outbox_copy")
    if paused:
        _bridge(config, "init")
    subject.commit(("p", 2))
    _bridge(config, "init")
    subject.commit(("p", 3))
    _bridge(config, "relay", "--until-caught-up", code=6)
    _bridge(config, "cursors", "reanchor", "--yes", *(["--same-history"] if paused else []))
    _bridge(config, "relay", "--until-caught-up")
    assert _read(kafka.bootstrap_servers, f"{app}.a") == ["p/1", "p/2", "p/3"]
