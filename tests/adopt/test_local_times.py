"""The comparison of a SQLite table's newest time with the clock."""

import sqlite3
from contextlib import closing

import pytest

from bridge.adopt.discover.differences import zone_problems
from bridge.config.journal import Journal

_NOON_MS = 1_719_835_200_000


@pytest.mark.parametrize(
    ("newest", "zone", "levels"),
    [
        ("2024-07-01 21:00:00", None, ["warning"]),
        ("2024-07-01 21:00:00", "Europe/Berlin", ["warning"]),
        ("2024-07-01 21:00:00", "Asia/Tokyo", []),
        ("2024-07-01T21:00:00+00:00", None, []),
        ("2024-07-01 12:03:00", None, []),
        ("2024-07-01 04:00:00", None, []),
        ("2100-01-01 00:00:00", None, []),
    ],
)
def test_only_a_time_that_another_zone_explains_is_reported(tmp_path, newest, zone, levels):
    with closing(sqlite3.connect(tmp_path / "app.db")) as db, db:
        db.execute("CREATE TABLE events (pid, nr, body, at)")
        db.executemany("INSERT INTO events (at) VALUES (?)", [(newest,), *[("2020-01-01",)] * 50])
    columns = {"persistence_id": "pid", "sequence_nr": "nr", "payload": "body", "tags": "t"}
    columns |= {"timestamp": "at", "timezone": zone}
    url = f"sqlite:///{tmp_path}/app.db"
    journal = Journal(url=url, layout="custom", source="/app", columns=columns)
    assert [found.level for found, _ in zone_problems(journal, "", _NOON_MS)] == levels
