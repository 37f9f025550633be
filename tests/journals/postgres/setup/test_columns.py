"""Cases specific to `columns`: writers can set the columns, and a large table needs an index."""

import math

import psycopg
import pytest

from bridge.errors import SetupError
from bridge.journals.postgres.setup.inspect import inspect
from bridge.journals.shared.lock_retry import LockRetry
from bridge.retry import attempts
from tests.journals.postgres.foreign import ForeignJournal


def test_overrides_values_from_the_writer(foreign: ForeignJournal) -> None:
    foreign.install("columns")
    writer = foreign.connect(foreign.writer)
    foreign.append(writer, "p", 1)
    foreign.run(
        writer,
        "INSERT INTO {journal} (persistence_id, sequence_nr, payload, timestamp, bridge_txid,"
        " bridge_ordering) VALUES ('p', 2, '', 1, '3', 1)",
    )
    before = foreign.positions("columns")
    assert before["p", 2][0] != 3
    assert before["p", 2][1] == 2
    foreign.run(writer, "UPDATE {journal} SET bridge_txid = '3', bridge_ordering = 77")
    assert foreign.positions("columns") == before


def test_moved_row_from_before_the_install_stays_in_the_backfill(foreign: ForeignJournal) -> None:
    foreign.make_partitioned()
    writer = foreign.connect(foreign.writer)
    foreign.append(writer, "old", 1)
    foreign.append(writer, "old", 2)
    foreign.install("columns")
    with writer.transaction():
        foreign.run(writer, "UPDATE {journal} SET region = 'b' WHERE sequence_nr = 1")
        foreign.run(writer, "UPDATE {journal} SET payload = 'x' WHERE sequence_nr = 2")
        foreign.append(writer, "new", 1)
    positions = foreign.positions("columns")
    assert positions["old", 1] == (None, None)
    assert positions["old", 2] == (None, None)
    assert None not in positions["new", 1]


@pytest.mark.parametrize("partitioned", [False, True])
def test_interrupted_index_build_is_replaced(
    foreign: ForeignJournal, partitioned: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An old snapshot anywhere in the database keeps a concurrent build from ending."""
    # Only the build is limited.
    monkeypatch.setattr(LockRetry, "attempts", lambda self: attempts(math.inf, self.pause))
    if partitioned:
        foreign.make_partitioned()
    foreign.append(foreign.connect(foreign.writer), "p", 1)
    reader = foreign.connect(application="nightly report")
    reader.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    owner = foreign.connect(foreign.owner)
    with reader.transaction():
        reader.execute("SELECT count(*) FROM pg_class")
        with pytest.raises(SetupError, match="application nightly report"):
            foreign.install("columns", limit_s=0.3)
    invalid = "SELECT count(*) FROM pg_index WHERE NOT indisvalid AND indrelid <> 0"
    assert foreign.rows(owner, invalid)[0][0] > 0
    found = inspect(owner, foreign.table("columns")).errors
    assert ["is INVALID" in finding.what for finding in found] == [True]
    foreign.install("columns")
    assert foreign.rows(owner, invalid) == [(0,)]
    assert inspect(owner, foreign.table("columns")).errors == ()


def test_warns_of_copy_and_of_a_journal_that_compacts(foreign: ForeignJournal) -> None:
    foreign.install("columns")
    owner = foreign.connect(foreign.owner)
    table = foreign.table("columns")
    (copy,) = inspect(owner, table).findings
    assert copy.what.startswith("COPY")
    foreign.run(
        owner,
        'CREATE TABLE {schema}."Eve""nts_meta" (persistence_id text, deleted_to bigint);'
        """INSERT INTO {schema}."Eve""nts_meta" VALUES ('p', 3)""",
    )
    compacted, _ = inspect(owner, table).findings
    assert "is compacted" in compacted.what
    assert compacted.severity == "warning"


def test_a_compacted_journal_is_also_detected_by_its_rows(foreign: ForeignJournal) -> None:
    foreign.install("columns")
    owner = foreign.connect(foreign.owner)
    for nr in range(1, 4):
        foreign.append(owner, "p", nr)
    foreign.run(owner, "DELETE FROM {journal} WHERE sequence_nr < 3")
    compacted, _ = inspect(owner, foreign.table("columns")).findings
    assert "entity 'p' starts with event 3" in compacted.what
