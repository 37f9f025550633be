"""A poller's records are matched with rows by content, and the rest is decided without a guess."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.config import Config
from bridge.ops.cut_over.outcome import RowOutcome, outcome_of
from bridge.ops.cut_over.poller.evidence import PollerEvidence
from bridge.ops.cut_over.poller.report import PollerReport
from bridge.reconcile.content import ContentRules
from bridge.reconcile.index import Index, Pairing, RowEntry
from bridge.reconcile.matchers.content import foreign_entry, match_by_content

_COLUMNS = {"id": "id", "persistence_id": "k", "payload": "body", "tags": "t", "sent": False}
_JOURNAL = {"url": "postgresql://db/shop", "layout": "custom", "table": "o", "columns": _COLUMNS}
_CONFIG = Config.model_validate(
    {"app": "shop", "kafka": {"bootstrap_servers": "kafka:9092"}, "journals": {"o": _JOURNAL}}
)
_RULES = ContentRules.of_poller(_CONFIG, "o")
_NOW_MS, _MINUTE_MS = 1_700_000_000_000, 60_000
_DAY_MS = 1_440 * _MINUTE_MS
_FIRST_PARTITION = {("t", 0): None}

SENT, WAITING, SKIPPED = RowOutcome.PRESENT, RowOutcome.MISSING, RowOutcome.OVERTAKEN
UNKNOWN, SUPERSEDED = RowOutcome.EXPIRED, RowOutcome.SUPERSEDED


def _content(event, headers=()):
    """An event is `key=value`. Without a value it is a tombstone."""
    key, _, value = event.partition("=")
    return _RULES.reduce(0, key.encode(), value.encode() or None, headers)


def _verdicts(rows, records, *, truncated=None, compacted=False, times=None, has_ids=True):
    """Key b is in partition 1, and all others are in 0. All records were sent at `_NOW_MS`.

    Args:
        times: of the rows, by their index.
    """
    with Index() as index:
        for offset, event in enumerate(records.split()):
            theirs = _content(event)._replace(partition=int(event[0] == "b"))
            index.add_records([foreign_entry("t", offset, theirs, _NOW_MS)])
        for number, event in enumerate(rows.split()):
            key, time_ms = event[:1].encode(), (times or {}).get(number)
            row = RowEntry("t", key, number, position=number, key=key, partition=int(key == b"b"))
            row = row._replace(time_ms=time_ms, order_time_ms=time_ms, predates_init=True)
            row = row._replace(is_tombstone=event[-1] == "=", rising_id=number if has_ids else None)
            index.add_rows([match_by_content(index, _RULES, row, _content(event))])
        poller = PollerEvidence(index, truncated or {}, ["t"] if compacted else [])
        return [_outcome(poller, row) for row in index.rows("true ORDER BY rowid")]


def _outcome(poller, row):
    if row.pairing == Pairing.SAME:
        return SENT
    return poller.refine(row, outcome_of(row, poller.of(row), backfill=True))


def test_an_unsent_row_before_a_sent_one_was_skipped_and_a_later_one_waits():
    assert _verdicts("a=1 b=2 a=3 b=4", "a=1 a=3") == [SENT, SKIPPED, SENT, WAITING]


def test_equal_rows_get_one_record_each_in_order():
    assert _verdicts("a=1 a=1 a=1", "a=1 a=1") == [SENT, SENT, WAITING]


def test_a_repeated_record_accounts_for_no_other_row():
    assert _verdicts("a=1 a=2", "a=1 a=1") == [SENT, WAITING]


def test_a_record_that_is_older_than_its_equal_row_proves_nothing():
    found = _verdicts("a=1 a=1", "a=1 a=1", times={1: _NOW_MS + _MINUTE_MS})
    assert found == [SENT, RowOutcome.UNKNOWN_ID]


def test_the_key_counts_only_if_the_record_has_one():
    assert _verdicts("a=1 c=1", "c=1") == [SKIPPED, SENT]
    assert _verdicts("a=1 c=2", "=1") == [SENT, WAITING]


def test_the_spelling_of_json_does_not_count():
    assert _verdicts('a={"x":1.0,"y":2}', 'a={"y":2,"x":1}') == [SENT]


@pytest.mark.parametrize(
    ("theirs", "is_equal"),
    [
        ([], True),
        ([("tenant", b"x")], True),
        ([("traceparent", b"00-1")], True),
        ([("x-datadog-trace-id", b"7"), ("empty", b"")], True),
        ([("tenant", b"y")], False),
        ([("other", b"x")], False),
    ],
)
def test_only_the_headers_of_the_poller_count(theirs, is_equal):
    record, ours = _content("a=1", theirs), _content("a=1", [("ce_id", "a/1"), ("tenant", "x")])
    assert (_RULES.in_form(ours, record.form) == record) == is_equal


def test_rows_before_the_first_record_of_a_truncated_partition_are_unknown():
    found = _verdicts("a=1 b=2 a=3 a=4 a=5 a=6", "a=3 a=5", truncated=_FIRST_PARTITION)
    assert found == [UNKNOWN, SKIPPED, SENT, SKIPPED, SENT, WAITING]


def test_records_without_keys_may_have_been_in_any_partition():
    assert _verdicts("b=1 a=2", "=2", truncated=_FIRST_PARTITION) == [UNKNOWN, SENT]


def test_an_old_row_that_equals_a_retained_record_does_not_vouch_for_later_rows():
    found = _verdicts("a=1 a=2 a=3 a=1 a=4", "a=3 a=1", truncated=_FIRST_PARTITION)
    assert found == [SENT, UNKNOWN, SENT, UNKNOWN, WAITING]


def test_only_a_time_shows_that_a_row_of_an_emptied_partition_waits():
    times = {1: _NOW_MS - _MINUTE_MS, 2: _NOW_MS + _MINUTE_MS}
    found = _verdicts("b=1 a=2 a=3 a=4", "b=1", truncated={("t", 0): _NOW_MS}, times=times)
    assert found == [SENT, UNKNOWN, WAITING, UNKNOWN]


def test_a_raised_retention_does_not_turn_an_expired_record_into_a_skipped_row():
    times = dict.fromkeys(range(3), _NOW_MS - 30 * _DAY_MS)
    truncated = {("t", 0): _NOW_MS - 90 * _DAY_MS}
    assert _verdicts("a=1 b=2 a=3", "b=2", truncated=truncated, times=times) == [
        UNKNOWN,
        SENT,
        WAITING,
    ]


def test_a_row_since_init_waits_even_if_its_topic_was_emptied():
    row = RowEntry("t", b"a", 9, position=9, predates_init=False)
    with Index() as index:
        assert _outcome(PollerEvidence(index, _FIRST_PARTITION, []), row) == WAITING


def test_a_table_without_an_order_shows_neither_skipped_rows_nor_retained_ones():
    assert _verdicts("a=1 a=2", "a=2", has_ids=False) == [WAITING, SENT]
    assert _verdicts("a=1 a=2", "a=1", has_ids=False, truncated=_FIRST_PARTITION) == [SENT, UNKNOWN]


def test_a_row_that_may_have_been_rewritten_is_not_called_skipped():
    found = _verdicts("a=1 a=new c=3 a=4 a=5", "a=1 a=old a=4")
    assert found == [SENT, RowOutcome.UNKNOWN_ID, SKIPPED, SENT, WAITING]


def test_the_records_of_deleted_rows_raise_no_doubt():
    assert _verdicts("a=3 a=4 a=5", "a=1 a=2 a=3 a=5") == [SENT, SKIPPED, SENT]


def test_a_compacted_topic_gets_no_older_state():
    found = _verdicts("a=1 c=2 a=3 a=4", "a=3", compacted=True)
    assert found == [SUPERSEDED, SKIPPED, SENT, WAITING]


def test_close_times_do_not_show_which_state_is_older():
    times = {0: _NOW_MS, 1: _NOW_MS + 1}
    found = _verdicts("a=1 a=2", "a=2", compacted=True, times=times, has_ids=False)
    assert found == [RowOutcome.UNKNOWN_ORDER, SENT]


def test_a_state_that_has_returned_hides_the_states_between():
    found = _verdicts("a=on a=off a=on a=new", "a=on", compacted=True)
    assert found == [SENT, UNKNOWN, UNKNOWN, WAITING]


def test_a_deleted_key_may_have_left_no_record():
    assert _verdicts("a=1 a= c=3", "c=3", compacted=True) == [UNKNOWN, UNKNOWN, SENT]


@given(
    st.lists(st.tuples(st.sampled_from("abc"), st.integers(0, 2)), max_size=12),
    st.integers(0, 12),
)
def test_no_sent_row_is_published_and_no_unsent_row_is_left_out(history, deleted):
    """Each row is sent 0 to 2 times, and retention then deletes records of partition 0."""
    rows = [f"{key}={number}" for number, (key, _) in enumerate(history)]
    sent = [row for row, (_, times) in zip(rows, history, strict=True) for _ in range(times)]
    retained = [row for offset, row in enumerate(sent) if offset >= deleted or row[0] == "b"]
    truncated = _FIRST_PARTITION if retained != sent else None
    found = _verdicts(" ".join(rows), " ".join(retained), truncated=truncated)
    for row, verdict in zip(rows, found, strict=True):
        possible = {SENT} if row in sent else {SKIPPED, WAITING}
        assert verdict in (possible | {UNKNOWN} if truncated else possible)


def test_a_long_list_names_its_first_rows_and_its_last():
    report = PollerReport()
    for number in range(1, 26):
        report.add_row(UNKNOWN, RowEntry("t", b"a", number, id_text=str(number)))
    *_, ninth, omitted, last = (line.strip() for line in report.lines())
    assert (ninth, omitted) == ("id 9, key 'a', topic t", "(15 more)")
    assert last == "id 25, key 'a', topic t"
