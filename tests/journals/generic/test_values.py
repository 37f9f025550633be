"""Odd and oversized values in a journal that is read by SQLAlchemy alone."""

from contextlib import closing
from dataclasses import replace

from bridge.core.model.limits import EventLimits
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.generic.verify import GenericSource
from tests.contracts.journal_subject import WIDE, Reading
from tests.journals.generic.subject import GenericSubject
from tests.journals.outbox_trigger import reasons
from tests.ops.verify.content_check import MAX_PAYLOAD, require_same_content


def _require_parked(subject: GenericSubject, payload: str, odd_metadata: str) -> None:
    subject.commit(*(("p", number) for number in range(1, 5)))
    changes = (f"payload = {payload.format(600_000)}", f"payload = {payload.format(300_000)}")
    for number, change in enumerate((*changes, f"metadata = {odd_metadata}"), start=1):
        subject.run(f"UPDATE bridge_events SET {change} WHERE sequence_nr = {number}")
    with closing(subject):
        reading = Reading(subject, replace(WIDE, event=EventLimits(payload_bytes=500_000)))
        rows = reading.poll()
        reading.renew_witness()
        reading.restart()
    source = GenericSource(subject.url, BridgeTables(None, counted=False), None, MAX_PAYLOAD)
    with closing(source):
        require_same_content(source, rows)
    too_large, large, odd, usual = reasons(rows)
    assert "payload of 600000 bytes" in str(too_large)
    assert "its metadata" in str(odd)
    assert (large, usual, rows[1].payload) == (None, None, b"x" * 300_000)


def test_on_postgres(database_url: str) -> None:
    subject = GenericSubject(database_url.replace("postgresql:", "postgresql+psycopg:"))
    nested = "CAST(repeat('[', 2000) || repeat(']', 2000) AS jsonb)"
    _require_parked(subject, "CAST(repeat('x', {}) AS bytea)", nested)


def test_on_mysql(mysql_url: str) -> None:
    address = mysql_url.partition("?")[0].replace("mysql:", "mysql+pymysql:")
    _require_parked(GenericSubject(f"{address}?charset=utf8mb4"), "REPEAT('x', {})", "'[1'")
