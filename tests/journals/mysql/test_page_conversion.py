"""Both readers convert a page by column, with the result of a conversion by row."""

from contextlib import closing

import pytest

from bridge.journals.shared.rows.page_builder import take_columns
from tests.contracts.journal_subject import Reading
from tests.journals.mysql.subject import BRIDGE, BRIDGE_LOG, MysqlSubject
from tests.services.mysql import numbers

_INSERT = f"""INSERT INTO bridge_events
  (persistence_id, sequence_nr, event_type, content_type, payload, tags, metadata, timestamp_ms)
SELECT CONCAT(ELT(1 + seq MOD 2, 'p', 'ä😀'), seq MOD 3), seq,
       ELT(1 + seq MOD 2, 'Paid', 'Geändert'),
       ELT(1 + seq MOD 3, 'application/json', 'text/plain', ''), REPEAT('x', seq),
       ELT(1 + seq MOD 3, '["a"]', '["a", "ü"]', '[]'),
       IF(seq MOD 4, JSON_OBJECT('id', CONCAT('é', seq)), '{{}}'), 1700000000000 + seq
FROM {numbers(12)}"""


@pytest.mark.parametrize(
    ("table", "module"),
    [(BRIDGE, "db.row_fetcher"), (BRIDGE_LOG, "binlog.stream.copied_rows")],
    ids=["gaps", "binlog"],
)
def test_conversion_by_column_gives_the_page_of_conversion_by_row(
    logged_url, monkeypatch, table, module
):
    converted = []

    def by_column(*arguments):
        converted.append(take_columns(*arguments))
        return converted[-1]

    with closing(MysqlSubject(logged_url, table)) as subject:
        subject.installer().install(None)
        reading = Reading(subject)
        reading.poll()
        twin = reading.twin()
        twin.restart()
        subject.run(_INSERT)
        monkeypatch.setattr(f"bridge.journals.mysql.{module}.take_columns", by_column)
        rows = reading.poll()
        monkeypatch.setattr(f"bridge.journals.mysql.{module}.take_columns", lambda *_: None)
        assert len(rows) == 12
        assert converted == [rows] == [twin.poll()]
