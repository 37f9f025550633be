"""The records in the topics determine which events a restored journal publishes."""

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.parking import ParkedEntity, ReleaseRequest
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.core.relay.batching import EncodedRow
from bridge.journals.shared.verify.digests import record_content
from bridge.ops.reanchor.diff import lost_records
from bridge.ops.reanchor.report import Difference, DiffReport
from bridge.reconcile.deleted_rows import (
    explain_by_deletions,
    explain_by_rows,
    unexplained_entities,
)
from bridge.reconcile.index import Index, Pairing, RowEntry
from bridge.reconcile.loading import add_topic_records
from bridge.reconcile.matchers.number import mark_taken, match_by_number
from bridge.reconcile.row_filter import UnpublishedFilter
from bridge.reconcile.topics import TopicRecord
from bridge.records.digest import row_digests
from bridge.records.encoder import RowEncoder
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import ParkedLedger
from bridge.records.topic_names import TopicNames
from tests.records.rows import facts, row

_NAMES = TopicNames(app="shop", journal="orders", template="{app}.{tag}")
_TOPICS = {name: facts(name) for name in ("shop.a", "shop.b")}
_REQUEST = ReleaseRequest("p", "r", 1, "me", "", requested_at_ms=1_800_000_000_000)


def _encode(rows: Iterable[JournalRow]) -> list[EncodedRow[OutboundRecord]]:
    return RowEncoder(_NAMES, "/shop/orders").encode(list(rows), _TOPICS, 0)


def _published(rows: Iterable[JournalRow]) -> Iterator[TopicRecord]:
    """The records of rows as a consumer gets them."""
    records = (record for encoded in _encode(rows) for record in encoded.records)
    for offset, record in enumerate(records):
        headers = {name: value.encode() for name, value in record.headers}
        content = record_content(record.value, headers)
        number = int(headers["ce_sequence"])
        yield TopicRecord(
            record.topic, record.partition, offset, record.key, number, False, None, content
        )


def _entry(event, rank=0, topic="shop.a"):
    payload, event_type = row_digests(event)
    content = {"payload": payload, "event_type": event_type, "time_ms": event.timestamp_ms}
    return RowEntry(topic, event.persistence_id.encode(), event.sequence_nr, rank=rank, **content)


def _match(index):
    match_by_number(index)
    mark_taken(index)


def _pairing(index, entry):
    index.execute("DELETE FROM rows")
    index.add_rows([entry])
    _match(index)
    return index.first_row("true").pairing


def _deletions(purged=(), kept=()):
    return SimpleNamespace(purged=lambda *_, **__: purged, kept_from=lambda _: kept)


@contextmanager
def _filter(published, ledger=None, *, by_number=False):
    with Index() as index:
        add_topic_records(index, _published(published))
        comparison = () if by_number else (_entry, _match)
        yield UnpublishedFilter(index, _NAMES, ledger or ParkedLedger(), *comparison), index


def _sent(row_filter: UnpublishedFilter, rows: Iterable[JournalRow]) -> list[tuple[str, str, bool]]:
    """Return the topic, event and late marker of each record that passes the filter."""
    found = []
    for encoded in row_filter.filter_rows(_encode(row_filter.unsettled(list(rows)))):
        for record in encoded.records:
            headers = dict(record.headers)
            found.append((record.topic, headers["ce_id"], "bridge_late" in headers))
    return found


# Another event with the same sequence number was written after a restore, so it has its own time.
_VERSIONS = [
    (b"1", 1_000, None),
    (b"2", 2_000, None),
    (b"1", 3_000, "happened"),
    (b"2", 2**62, None),
]


def _event(pid, number, tags, version):
    payload, time_ms, event_type = version
    return row(pid, number, payload=payload, tags=tags, timestamp_ms=time_ms, event_type=event_type)


_EVENTS = st.builds(
    _event,
    st.sampled_from(["p", "q", "ü"]),
    st.integers(1, 6),
    st.sampled_from([(), ("a",), ("b",), ("a", "b")]),
    st.sampled_from(_VERSIONS),
)


@given(journal=st.lists(_EVENTS, unique_by=lambda r: r[:2]), published=st.lists(_EVENTS))
def test_afterwards_each_event_of_the_journal_is_in_each_of_its_topics_once(
    journal: list[JournalRow], published: list[JournalRow]
) -> None:
    published = list({(r[:2], r[2], r[4], r[5]): r for r in published}.values())
    before = Counter((r.topic, r.key, r.sequence_nr, r.parts) for r in _published(published))
    wanted = {(r.topic, r.key, r.sequence_nr, r.parts) for r in _published(journal)}
    heads: Counter[tuple[str, str]] = Counter()
    for record in _published(published):
        key = (record.topic, (record.key or b"").decode())
        heads[key] = max(heads[key], record.sequence_nr or 0)
    with _filter(published) as (row_filter, index):
        sent = _sent(row_filter, journal)
        lost = {(r.pid, r.sequence_nr) for r in lost_records(index)}
    assert len(sent) == len(wanted - before.keys())
    behind = set()
    for topic, event, _ in sent:
        pid, _, number = event.rpartition("/")
        if int(number) <= heads[topic, pid]:
            behind.add(event)
    assert {event for _, event, late in sent if late} == behind
    unexplained = {(key, number) for _, key, number, _ in before.keys() - wanted}
    assert lost == unexplained


def test_an_event_is_sent_to_the_topic_that_lacks_it_only() -> None:
    with _filter([row("p", 1, tags=("a",))]) as (row_filter, _):
        assert _sent(row_filter, [row("p", 1, tags=("a", "b"))]) == [("shop.b", "p/1", False)]


def test_discarded_events_stay_discarded_and_parked_ones_are_left_to_the_relay() -> None:
    waiting = ParkedEntity("p", ((2, 2),), 2, "too large", 0)
    ledger = ParkedLedger({"p": waiting}, discarded={("p", 1): _REQUEST})
    with _filter([], ledger) as (row_filter, _):
        assert _sent(row_filter, [row("p", 1), row("p", 2)]) == [("shop.a", "p/2", False)]
    assert ledger.is_parked("p", 2)
    assert not ledger.is_parked("p", 3)


def test_the_sequence_number_of_a_discarded_and_lost_event_may_be_reused() -> None:
    ledger = ParkedLedger(discarded={("p", 1): _REQUEST})
    with _filter([], ledger) as (row_filter, _):
        again = row("p", 1, timestamp_ms=_REQUEST.requested_at_ms + 1)
        assert _sent(row_filter, [again]) == [("shop.a", "p/1", False)]


def _other(number=1, **fields):
    """Return an event that has got a sequence number again after a restore."""
    later_ms = row("p", number).timestamp_ms + 60_000
    return row("p", number, payload=b"another", timestamp_ms=later_ms, **fields)


@pytest.mark.parametrize(("by_number", "records"), [(False, 1), (True, 0)])
def test_a_row_with_another_time_is_the_same_event_only_by_number(by_number, records):
    with _filter([row("p", 1)], by_number=by_number) as (row_filter, _):
        assert len(_sent(row_filter, [_other()])) == records


def test_a_redacted_row_is_still_its_records_event():
    redacted = row("p", 1, payload=b"redacted")
    with _filter([row("p", 1)]) as (row_filter, index):
        assert _sent(row_filter, [redacted]) == []
        assert _pairing(index, _entry(redacted)) == Pairing.REWRITTEN
        assert list(lost_records(index)) == []


def test_without_a_time_a_row_with_another_payload_is_unknown():
    redacted = _entry(row("p", 1, payload=b"redacted"))._replace(time_ms=None)
    with _filter([row("p", 1)]) as (_, index):
        assert _pairing(index, redacted) == Pairing.UNKNOWN


def test_records_of_events_that_the_application_deleted_are_not_lost() -> None:
    with _filter([row("p", 1), row("p", 2), row("q", 1)]) as (_, index):
        assert list(unexplained_entities(index)) == [[b"p", b"q"]]
        explain_by_deletions(index, _deletions([(b"q", 1, 3)], [(b"p", 2)]), [b"p", b"q"])
        lost = [(r.pid, r.sequence_nr) for r in lost_records(index)]
    assert lost == [(b"p", 2)]


def test_records_of_events_that_the_journal_keeps_elsewhere_are_not_lost() -> None:
    """The journal's reader no longer returns purged outbox copies."""
    with _filter([row("p", 1), row("p", 2)]) as (_, index):
        assert _pairing(index, _entry(_other(2))) == Pairing.OTHER
        assert list(unexplained_entities(index)) == [[b"p"]]
        explain_by_rows(index, [("shop.a", b"p", 1), ("shop.a", b"p", 2)])
        assert [r.sequence_nr for r in lost_records(index)] == [2]


def test_findings_name_the_first_of_each_kind_and_keep_the_numbers_as_runs() -> None:
    findings = DiffReport()
    with _filter([row("p", n) for n in (*range(1, 20), 30)]) as (_, index):
        assert _pairing(index, _entry(_other())) == Pairing.OTHER
        findings.add_row([_entry(_other())], Difference.REPLACED)
        findings.add_row([_entry(row("new", 1))], Difference.MISSING)
        for record in lost_records(index):
            findings.add_lost(record)
    assert findings.lost == {"p": ((1, 19), (30, 30))}
    assert [findings.count(kind) for kind in Difference] == [1, 1, 20, 0, 0, 0, 0, 0]
    shown = [line.strip() for line in findings.lines()]
    assert "'p'/1 in shop.a" in shown
    assert "… and 10 more" in shown


def test_a_row_with_unreadable_tags_is_passed_on_to_be_parked() -> None:
    unreadable = UnreadableRow.of(row("p", 1)._replace(tags=()), "no tags", tags_known=False)
    with _filter([]) as (row_filter, _):
        [kept] = row_filter.filter_rows(_encode([unreadable]))
    assert "no tags" in (kept.problem or "")
    assert not kept.is_partial


def test_a_row_is_partial_only_if_a_topic_has_its_event() -> None:
    both = row("p", 1, tags=("a", "b"))
    unreadable = UnreadableRow.of(both._replace(tags=()), "no tags", tags_known=False)
    for event, is_partial in [
        (both, True),
        (unreadable, True),
        (row("p", 2, tags=both.tags), False),
    ]:
        with _filter([row("p", 1, tags=("a",))]) as (row_filter, _):
            [kept] = row_filter.filter_rows(_encode([event]))
        assert kept.is_partial is is_partial
