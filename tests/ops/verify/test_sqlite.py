"""A SQLite journal as `bridge verify` sees it."""

import sqlite3
import tracemalloc
from contextlib import closing
from pathlib import Path

import pytest

from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.verify.digests import payload_digest, row_content
from bridge.journals.sqlite.db.table import SqliteTable
from bridge.journals.sqlite.polling.verify import SqliteSource
from bridge.journals.sqlite.setup.installer import SqliteInstaller

_TABLE = SqliteTable("actor-ts", "outbox", "events")
_EVENTS = """
CREATE TABLE events (persistence_id TEXT, sequence_nr INTEGER, payload TEXT, tags TEXT,
                     timestamp INTEGER, PRIMARY KEY (persistence_id, sequence_nr))
"""
_ROWS = """
INSERT INTO events VALUES ('a', 1, '"€"', 'red', 5), ('a', 2, NULL, 'red', 5),
  ('a', 3, hex(zeroblob(2000000)), 'red', 5), ('a', 4, '1', hex(zeroblob(2000000)), 5),
  ('a', 5, '1', 'red', 'noon')
"""


@pytest.mark.parametrize(
    ("encoding", "options"), [("UTF-8", ""), ("UTF-8", "WITHOUT ROWID"), ("UTF-16le", "")]
)
def test_large_and_invalid_values_are_left_out(tmp_path: Path, encoding: str, options: str) -> None:
    file = tmp_path / "journal.db"
    with closing(sqlite3.connect(file, isolation_level=None)) as db:
        db.executescript(f"PRAGMA encoding = '{encoding}'; {_EVENTS} {options}")
        SqliteInstaller(SqlTarget(("app", "orders"), f"sqlite:///{file}", _TABLE)).install(None)
        db.execute(_ROWS)
    with closing(SqliteSource(file, _TABLE, None, 1_000)) as source:
        tracemalloc.start()
        rows = sorted(source.rows())
        _, peak = tracemalloc.get_traced_memory()
        tracemalloc.stop()
        assert [row.content for row in sorted(source.rows_of([b"a"]))] == [r.content for r in rows]
    assert peak < 1_000_000
    digests = (payload_digest('"€"'.encode()), b"", None, payload_digest(b"1"), None)
    assert [row.content for row in rows] == [
        row_content(_TABLE.layout, d, None, 5) for d in digests
    ]
    assert [row.sequence_nr for row in rows if not row.tags_known] == [4]
