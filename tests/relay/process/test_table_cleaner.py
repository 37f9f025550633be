"""`TableCleaner` and its rule, on a table in memory and with a clock that the test advances."""

from dataclasses import replace

import pytest

from bridge.core.clean_up import (
    NO_TAGS,
    CleanUpReport,
    DeletionProof,
    FilterHistory,
    OldRow,
    TagFilter,
)
from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.limits import stand_in_id
from bridge.core.model.positions import WalPosition
from bridge.errors import UnavailableError
from bridge.journals.ports.outbox_table import REPORT_KEY, RowRefusedError
from bridge.relay.process.clean_up import decisions, schedule
from bridge.relay.process.clean_up.cleaner import TableCleaner
from bridge.relay.process.clean_up.schedule import ORPHANS_PERIOD_MS, RETRY_MS
from bridge.relay.shard.runtime import ThreadRuntime
from tests.logs.capture import capture_logs

_ALL = TagFilter(("*",))
_ORDERS = TagFilter(("orders",))
_PROOF = DeletionProof([FilterHistory(_ALL)], passed=range(1_000_000))
_START = WalPosition(0)
_CURSOR = Cursor(
    "shop", "orders", 0, 1, "", JournalIdentity("1", 1, None), _START, _START, (), 0, 0
)


def _row(number, **fields):
    row = OldRow((number,), f"key {number}", str(number), "a", ("orders",), False, (number,))
    return row._replace(**fields)


class _Clock(ThreadRuntime):
    now_ms = 1_000_000

    def clock_ms(self):
        return self.now_ms

    wall_ms = clock_ms

    def pause(self, ms):
        pass


class _Table:
    def __init__(self, rows):
        self.rows = {row.location: row for row in rows}
        self.receipts = {row.key: row.numbers for row in rows}
        self.referenced, self.locked, self.state = set(), set(), {}
        self.lsn = self.statements = 0
        self.error = None

    def old_rows(self, limit):
        if self.error:
            raise self.error
        return iter(self.with_receipts(list(self.rows.values())[:limit]))

    def split_bundles(self):
        return False

    def search_bundles(self, _keys):
        return iter(())

    def head(self, _rows):
        return WalPosition(self.lsn)

    def with_receipts(self, rows):
        return [row._replace(numbers=self.receipts.get(row.key, ())) for row in rows]

    def delete(self, rows):
        self.statements += 1
        if any(row.event_id in self.referenced for row in rows):
            raise RowRefusedError("it violates foreign key failed_event")
        if any(row.event_id in self.locked for row in rows):
            return None
        return len([self.rows.pop(row.location) for row in rows])

    def delete_receipts(self, keys):
        self.receipts = {key: found for key, found in self.receipts.items() if key not in keys}

    def orphans(self, up_to, _limit):
        used = {row.key for row in self.rows.values()}
        return [
            key for key, found in self.receipts.items() if key not in used and found[0] <= up_to
        ]

    def stored(self, key):
        return self.state.get(key)

    def store(self, key, text):
        self.state[key] = text

    def close(self):
        pass


class _Stage:
    def __init__(self, rows, proof=_PROOF, **options):
        self.table, self.clock = _Table(rows), _Clock()
        self.proof, self.cursor = proof, _CURSOR
        self.observed = []
        self.cleaner = self.new_cleaner(**options)

    def new_cleaner(self, **options):
        return TableCleaner(
            lambda: self.table,
            lambda _: self.proof and (self.cursor, self.proof),
            self.clock,
            lambda *told: self.observed.append(told),
            **options,
        )

    def rounds(self, count=1):
        """List and delete; return the event ids of the rows that are left."""
        for _ in range(2 * count):
            self.cleaner.step()
        return [int(row.event_id) for row in self.table.rows.values()]

    @property
    def report(self):
        return CleanUpReport.parse(self.table.stored(REPORT_KEY))


def _after(used, until):
    return replace(_PROOF, histories=[FilterHistory(_ALL).with_earlier(used, until)])


_BILLING = {"tags": ("billing",)}
_UPGRADED = replace(_PROOF, histories=[FilterHistory(_ALL, unknown_until=5)])


@pytest.mark.parametrize(
    ("proof", "row", "why"),
    [
        (_PROOF, _row(5), None),
        (_PROOF, _row(5, numbers=()), "unproven"),
        (_PROOF, _row(5, numbers=(), is_sent=True), None),
        (replace(_PROOF, passed=range(5)), _row(5), "unproven"),
        (replace(_PROOF, passed=range(6, 9)), _row(5), "unproven"),
        (replace(_PROOF, parked={"a"}), _row(5, is_sent=True), "parked"),
        (replace(_PROOF, parked={"b"}), _row(5), None),
        (replace(_PROOF, discarded={"a": {5}}), _row(5), "unproven"),
        (replace(_PROOF, discarded={"a": {4}}), _row(5), None),
        (replace(_PROOF, discarded={"a": {4}}), _row(5, numbers=(4, 5)), "unproven"),
        (replace(_PROOF, discarded={"a": {-5}}, published_as=int.__neg__), _row(5), "unproven"),
        (replace(_PROOF, shared=IdRanges.of([5])), _row(5), "unproven"),
        (replace(_PROOF, histories=[FilterHistory(_ORDERS)]), _row(5, **_BILLING), "filtered"),
        (_PROOF, _row(5, tags=()), "filtered"),
        (_after(_ORDERS, 5), _row(5), None),
        (_after(_ORDERS, 5), _row(5, **_BILLING), "unproven"),
        (_after(_ORDERS, 5), _row(5, tags=("orders", "billing")), "unproven"),
        (_after(_ORDERS, 4), _row(5, **_BILLING), None),
        (_after(TagFilter(("*",), ("bill*",)), 5), _row(5, **_BILLING), "unproven"),
        (_after(TagFilter((), everything=True), 5), _row(5, **_BILLING), None),
        (replace(_after(NO_TAGS, 5), verified={"orders": IdRanges.of([5])}), _row(5), None),
        (replace(_after(NO_TAGS, 5), verified={"billing": IdRanges.of([5])}), _row(5), "unproven"),
        (_UPGRADED, _row(5), "unproven"),
        (_UPGRADED, _row(6), None),
    ],
)
def test_a_row_is_deleted_only_on_proof(proof, row, why):
    stage = _Stage([row], proof)
    assert (bool(stage.rounds()), stage.report.kept) == (bool(why), {why: 1} if why else {})


def test_a_parked_row_whose_key_is_invalid_stays_under_any_stand_in_id():
    rows = [_row(1, persistence_id=stand_in_id(b"by SQL")), _row(2)]
    assert _Stage(rows, replace(_PROOF, parked={stand_in_id(b"by the reader")})).rounds() == [1]


def test_the_history_of_filters_keeps_its_stored_form():
    text = '{"current": [["*"], [], false], "unknown_until": 3, "earlier": [[[[], [], false], 7]]}'
    history = FilterHistory(_ALL, 3).with_earlier(NO_TAGS, 7).with_earlier(NO_TAGS, 5)
    assert (history.text, FilterHistory.parse(text)) == (text, history)


def test_rows_wait_for_the_cursors_and_get_their_receipts_meanwhile():
    stage = _Stage([_row(1, numbers=()), _row(2, is_sent=True)])
    stage.table.lsn = 9
    assert stage.rounds(2) == [1, 2]
    stage.cursor, stage.proof = replace(_CURSOR, position=WalPosition(9)), None
    assert (stage.rounds(2), stage.report.succeeded_at_ms) == ([1, 2], None)
    stage.table.receipts["key 1"], stage.proof = (1,), _PROOF
    assert (stage.rounds(), stage.table.receipts) == ([], {})


def test_a_listed_row_is_judged_again_before_it_is_deleted():
    stage = _Stage([_row(1)])
    stage.rounds()
    table = stage.table
    table.rows[(2,)], table.receipts["key 2"] = _row(2), (2,)
    stage.cleaner.step()
    stage.proof = replace(_PROOF, parked={"a"})
    assert stage.rounds() == [2]


def test_a_refused_row_keeps_only_itself_and_is_tried_again_later():
    stage = _Stage([_row(n) for n in range(1, 2_001)])
    stage.table.referenced = {"7", "1500"}
    with capture_logs() as logs:
        assert stage.rounds() == [7, 1500]
    assert [line["event"] for line in logs if line["log_level"] == "warning"] == [
        "table_not_cleaned"
    ]
    tried, stage.table.referenced = stage.table.statements, set()
    assert (stage.rounds(3), stage.table.statements) == ([7, 1500], tried)
    assert (stage.report.deleted, stage.report.kept) == (1_998, {"refused": 2})
    assert stage.report.error == "it violates foreign key failed_event (event id 1500)"
    stage.clock.now_ms += RETRY_MS
    assert (stage.rounds(2), stage.report.kept, stage.report.error) == ([], {}, None)


def test_a_locked_row_keeps_only_itself_and_raises_no_warning():
    stage = _Stage([_row(n) for n in range(1, 601)])
    stage.table.locked = {"5"}
    with capture_logs() as logs:
        assert (stage.rounds(), stage.report.kept) == ([5], {"locked": 1})
    assert [line for line in logs if line["log_level"] == "warning"] == []
    stage.table.locked = set()
    assert (stage.rounds(), stage.report.kept) == ([], {})


def test_a_full_listing_whose_rows_a_trigger_keeps_in_silence_is_followed_by_a_pause(monkeypatch):
    monkeypatch.setattr(decisions, "LISTED_ROWS", 2)
    stage = _Stage([_row(n) for n in range(1, 4)])
    stage.table.delete = lambda _: 0
    stage.cleaner.step()
    assert stage.cleaner.step() == schedule.PERIOD_MS


@pytest.mark.parametrize("why", ["unproven", "filtered", "refused"])
def test_kept_rows_do_not_fill_the_listing(monkeypatch, why):
    monkeypatch.setattr(decisions, "LISTED_ROWS", 10)
    fields = {"unproven": {"numbers": ()}, "filtered": {"tags": ()}, "refused": {}}[why]
    kept = range(1, 96)
    stage = _Stage([*(_row(n, **fields) for n in kept), *map(_row, range(100, 125))])
    stage.table.referenced = set(map(str, kept)) if why == "refused" else set()
    assert (stage.rounds(15), stage.report.kept) == (list(kept), {why: 95})


@pytest.mark.parametrize(("starts_now", "level"), [(False, "warning"), (True, "info")])
def test_rows_without_proof_are_a_warning_unless_the_start_explains_them(starts_now, level):
    with capture_logs() as logs:
        _Stage([_row(1, numbers=()), _row(2, tags=())], starts_now=starts_now).rounds(2)
    kept = [line for line in logs if line["event"] == "unread_rows_kept"]
    assert [(line["log_level"], line["first"]) for line in kept] == [(level, ["1"])]


def test_an_outage_is_a_warning_if_the_next_round_fails_too():
    stage = _Stage([_row(1)])
    stage.table.error = UnavailableError("the connection broke")
    for expected in ([], ["table_not_cleaned"]):
        with capture_logs() as logs:
            stage.cleaner.step()
        assert [line["event"] for line in logs] == expected


def test_a_failure_is_reported_and_a_successor_continues_the_report():
    stage = _Stage([_row(1), _row(2)])
    stage.rounds()
    success_ms = stage.clock.now_ms
    stage.clock.now_ms += 1_000
    stage.table.error = UnavailableError("it is down", "start it")
    stage.rounds()
    assert stage.report == CleanUpReport(2, {}, success_ms, "it is down", "start it")
    stage.table.error, stage.cleaner = None, stage.new_cleaner()
    stage.table.rows[(3,)] = _row(3, is_sent=True)
    stage.rounds()
    assert stage.report == stage.observed[-1][0] == CleanUpReport(3, {}, stage.clock.now_ms)
    assert sum(rows for _, rows in stage.observed) == 3


def test_an_orphaned_receipt_is_deleted_only_a_period_after_the_cursors_have_passed_it():
    stage = _Stage([], replace(_PROOF, passed=range(2)))
    stage.table.receipts = {"gone": (1,), "not yet visible": (2,)}
    stage.rounds(2)
    assert len(stage.table.receipts) == 2
    stage.proof = _PROOF
    stage.clock.now_ms += ORPHANS_PERIOD_MS
    stage.rounds()
    assert list(stage.table.receipts) == ["not yet visible"]


@pytest.mark.parametrize(("backlog_ms", "rested_ms"), [(0, 0), (5_000, 6_000), (10**9, 60_000)])
def test_it_gives_way_to_a_backlog_but_not_for_ever(backlog_ms, rested_ms):
    pauses = []
    stage = _Stage([_row(1)], has_backlog=lambda: sum(pauses) < backlog_ms)
    stage.clock.pause = pauses.append
    assert (stage.rounds(), sum(pauses)) == ([], rested_ms)


@pytest.mark.parametrize(("rows", "requests"), [(2, 0), (3, 2)])
def test_idle_cursors_are_hurried_only_for_many_rows(monkeypatch, rows, requests):
    monkeypatch.setattr(schedule, "_HURRIED_ROWS", 3)
    made = []
    stage = _Stage([_row(n) for n in range(1, rows + 1)], request_commits=lambda: made.append(1))
    stage.table.lsn = 5
    assert (len(stage.rounds()), len(made)) == (rows, requests)


def test_idle_cursors_are_hurried_for_the_last_rows_of_a_backlog(monkeypatch):
    monkeypatch.setattr(decisions, "LISTED_ROWS", 2)
    made = []
    stage = _Stage([_row(1), _row(2), _row(3)], request_commits=lambda: made.append(1))
    assert (stage.rounds(2), len(made)) == ([], 1)


def test_cursors_that_stand_still_are_read_ever_less_often(monkeypatch):
    monkeypatch.setattr(schedule, "_HURRIED_ROWS", 1)
    stage, pauses = _Stage([_row(1)]), []
    stage.table.lsn = 5
    for _ in range(40):
        pauses.append(stage.cleaner.step())
        stage.clock.now_ms += pauses[-1]
    assert (pauses[0], pauses[-1]) == (100, schedule.POLL_MS)
