"""A table with configured column names on MariaDB or MySQL is delivered intact."""

import json
from dataclasses import replace

from bridge.config.columns import Columns, layout_of
from bridge.core.model.rows import JournalRow
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.verify import MysqlSource
from bridge.journals.ports.verify import RowState
from tests.contracts.journal_subject import WIDE, Reading
from tests.journals.mysql.subject import MysqlSubject

_COLUMNS = Columns(
    persistence_id=("order",),
    sequence_nr="v",
    payload="body",
    payload_format="bytes",
    timestamp="at",
    tags_column="info",
    tags_path="$.tags",
    event_type="kind",
    headers=("user",),
    metadata="info",
    deleted="gone",
)
_BODY = b"\0\xff" * 524_288
_ID = "🙂" * 255


def test_columns_that_the_configuration_names(mysql_url: str) -> None:
    layout = layout_of("custom", _COLUMNS)
    subject = MysqlSubject(
        mysql_url, MysqlTable("custom", "outbox", "My 100% `events`", None, layout)
    )
    subject.run(
        "CREATE TABLE `My 100%% ``events``` (`order` VARCHAR(255) NOT NULL, v INT NOT NULL,"
        " body LONGBLOB, at DATETIME(6) NOT NULL, info JSON, kind VARCHAR(50), user INT,"
        " gone BOOLEAN, PRIMARY KEY (`order`, v)) CHARACTER SET utf8mb4"
    )
    info = json.dumps({"tags": ["a,b", "🙂"], "n": 1})

    def write(order: str, nr: int, at: str, gone: bool = False) -> None:
        insert = "INSERT INTO `My 100%% ``events``` VALUES (%s, %s, %s, %s, %s, %s, %s, %s)"
        subject.run(insert, order, nr, _BODY, at, info, "K", 7, gone)

    write(_ID, 0, "1969-12-31 23:59:59.999500")
    write("x", 1, "2024-01-01", gone=True)
    subject.installer().install(None)
    write(_ID, 1, "2200-01-01 00:00:00.001")
    write("x", 2, "2024-01-01", gone=True)
    reading = Reading(subject, WIDE)
    rows = reading.poll()
    assert [(row.persistence_id, row.sequence_nr, row.timestamp_ms) for row in rows] == [
        (_ID, 0, -1),
        (_ID, 1, 7_258_118_400_001),
    ]
    metadata = (("n", "1"), ("tags", '["a,b", "🙂"]'), ("user", "7"))
    for row in rows:
        found = row._replace(persistence_id="", sequence_nr=0, timestamp_ms=0, place=())
        assert found == JournalRow("", 0, _BODY, ("a,b", "🙂"), 0, "K", None, metadata, ())
    source = MysqlSource(mysql_url, subject.table, reading.cursor)
    assert sorted(source.rows()) == [
        (_ID.encode(), nr, ("a,b", "🙂"), RowState.EXPECTED, False) for nr in (0, 1)
    ]
    source.close()
    subject.close()
    assert subject.installer().inspect().errors == ()
    assert subject.installer().bypassed(10) == 0
    subject.table = replace(subject.table, columns=replace(layout, payload="bodies"))
    problems = [found.what for found in subject.installer().inspect().errors]
    assert any("column bodies: no such column" in what for what in problems)
