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
from bridge.core.clean_up_queue import Entries, Entry, QueuedPosition
from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.limits import stand_in_id
from bridge.core.model.positions import WalPosition
from bridge.errors import UnavailableError
from bridge.journals.ports.outbox_table import REPORT_KEY, RowRefusedError
from bridge.relay.process.clean_up import decisions, schedule
from bridge.relay.process.clean_up.cleaner import CleanUpSettings, TableCleaner
from bridge.relay.process.clean_up.schedule import RETRY_MS, SWEEP_MS
from bridge.relay.shard.runtime import ThreadRuntime
from tests.logs.capture import capture_logs

_ALL = TagFilter(("*",))
_ORDERS = TagFilter(("orders",))
_PROOF = DeletionProof([FilterHistory(_ALL)], passed=range(1_000_000))
_SWEEPING, _QUEUED = CleanUpSettings(), CleanUpSettings(has_queue=True)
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
    def __init__(self, rows, clock):
        self.clock = clock
        self.rows = {row.location: row for row in rows}
        self.queue, self.queued, self.marked, self.listings = set(), None, [], 0
        self.referenced, self.locked, self.state = set(), set(), {}
        self.lsn = self.statements = 0
        self.error = None

    def old_rows(self, limit):
        if self.error:
            raise self.error
        self.listings += 1
        return iter([row for row in self.rows.values() if row.is_old][:limit])

    def rows_with_ids(self, event_ids):
        return [row._replace(numbers=()) for row in self.rows.values() if row.event_id in event_ids]

    def head(self, _rows):
        return WalPosition(self.lsn)

    def delete(self, rows):
        self.statements += 1
        if any(row.event_id in self.referenced for row in rows):
            raise RowRefusedError("it violates foreign key failed_event")
        if any(row.event_id in self.locked for row in rows):
            return None
        return len([self.rows.pop(row.location) for row in rows])

    def mark(self, rows):
        self.marked += rows
        return len([self.rows.pop(row.location) for row in rows])

    def listed_after(self, *_):
        return ()

    def queued_position(self):
        return self.queued

    def enqueue(self, bundles):
        self.queue.update(bundles)

    def bundles(self, after, limit, *, only_due):
        found = (bundle for bundle in sorted(self.queue) if after is None or bundle > after)
        return [b for b in found if not only_due or b.time_ms <= self.clock.now_ms][:limit]

    def dequeue(self, bundles):
        self.queue.difference_update(bundles)

    def stored(self, key):
        return self.state.get(key)

    def store(self, key, text):
        self.state[key] = text

    def close(self):
        pass


class _Stage:
    def __init__(self, rows, proof=_PROOF, **options):
        self.clock = _Clock()
        self.table = _Table(rows, self.clock)
        self.proof, self.cursor = proof, _CURSOR
        self.observed = []
        self.cleaner = self.new_cleaner(**options)

    def new_cleaner(self, settings=_SWEEPING, **options):
        return TableCleaner(
            lambda: self.table,
            lambda _: self.proof and (self.cursor, self.proof),
            self.clock,
            settings,
            lambda *told: self.observed.append(told),
            **options,
        )

    def publish(self, *rows, time_ms=0):
        """Insert rows whose numbers only the queue has."""
        self.table.rows |= {row.location: row._replace(numbers=()) for row in rows}
        entries = (Entry(r.numbers[0], r.event_id, r.key, r.tags, time_ms) for r in rows)
        self.table.enqueue(Entries.of(entries).bundles())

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


def test_a_report_without_marks_keeps_the_form_of_earlier_releases():
    text = '{"deleted": 1, "kept": {}, "succeeded_at_ms": null, "error": null, "hint": null}'
    assert CleanUpReport(1).text == text


def test_the_history_of_filters_keeps_its_stored_form():
    text = '{"current": [["*"], [], false], "unknown_until": 3, "earlier": [[[[], [], false], 7]]}'
    history = FilterHistory(_ALL, 3).with_earlier(NO_TAGS, 7).with_earlier(NO_TAGS, 5)
    assert (history.text, FilterHistory.parse(text)) == (text, history)


def test_rows_wait_for_the_cursors_and_then_for_their_entries():
    stage = _Stage([_row(1, numbers=()), _row(2, is_sent=True)], settings=_QUEUED)
    stage.table.lsn, stage.table.queued = 9, QueuedPosition(_START, 1)
    assert stage.rounds(2) == [1, 2]
    stage.cursor, stage.proof = replace(_CURSOR, position=WalPosition(9)), None
    assert stage.rounds(2) == [1, 2]
    stage.proof = _PROOF
    assert (stage.rounds(2), stage.report.succeeded_at_ms) == ([1, 2], None)
    stage.publish(_row(1))
    stage.table.queued = QueuedPosition(WalPosition(9), 1)
    assert stage.rounds() == []


def _after_a_sweep(proof=_PROOF, settings=_QUEUED):
    stage = _Stage([], proof, settings=settings)
    stage.cleaner.step()
    return stage


def test_the_queue_spares_the_listing_until_a_sweep_is_due():
    stage = _after_a_sweep()
    stage.publish(_row(1))
    stage.table.rows[(2,)] = _row(2, is_sent=True)
    assert (stage.rounds(2), stage.table.listings, stage.table.queue) == ([2], 1, set())
    stage.clock.now_ms += SWEEP_MS
    assert stage.rounds() == []


@pytest.mark.parametrize(
    ("settings", "pause_ms"), [(_SWEEPING, 80_000), (_QUEUED, schedule.QUEUE_PERIOD_MS)]
)
def test_a_slow_sweep_delays_the_next_round_only_without_a_queue(settings, pause_ms):
    stage = _Stage([], settings=settings)

    def scan(_limit):
        stage.clock.now_ms += 8_000
        return iter(())

    stage.table.old_rows = scan
    assert stage.cleaner.step() == pause_ms


@pytest.mark.parametrize("change", [{"key": "rewritten"}, _BILLING], ids=["payload", "topic"])
def test_an_entry_proves_no_row_that_differs_from_its_event(change):
    stage = _after_a_sweep()
    stage.publish(_row(1))
    stage.table.rows[(1,)] = _row(1, numbers=(), **change)
    stage.clock.now_ms += SWEEP_MS
    assert (stage.rounds(2), stage.report.kept) == ([1], {"unproven": 1})


def test_the_number_of_a_listed_row_does_not_prove_an_equal_row_that_was_discarded():
    stage = _Stage([_row(1)], replace(_PROOF, discarded={"a": {2}}), settings=_QUEUED)
    stage.publish(equal := _row(2, key="key 1", **_BILLING), time_ms=2**60)
    stage.table.rows[(2,)] = equal._replace(numbers=(1,))
    assert 2 in stage.rounds(2)


def test_the_entry_of_a_parked_row_outlasts_its_rounds():
    stage = _after_a_sweep(replace(_PROOF, parked={"a"}))
    stage.publish(_row(1))
    for _ in range(3):
        assert stage.rounds() == [1]
        stage.clock.now_ms += RETRY_MS
    stage.proof = _PROOF
    assert stage.rounds(2) == []


def test_the_entry_of_a_young_row_waits_for_that_row():
    stage = _after_a_sweep()
    stage.publish(_row(1, is_old=False, time_ms=2**50))
    assert (stage.rounds(), [bundle.time_ms for bundle in stage.table.queue]) == ([1], [2**50])


def test_only_a_sweep_deletes_a_tombstone():
    stage = _after_a_sweep(replace(_PROOF, has_tombstones=True))
    stage.publish(_row(1, has_null_payload=True))
    assert (stage.rounds(), stage.table.listings) == ([1], 1)
    assert (stage.rounds(), stage.table.listings) == ([], 2)


def test_marking_deletes_nothing_and_has_its_own_count():
    stage = _after_a_sweep(settings=replace(_QUEUED, marks=True))
    stage.publish(_row(1))
    stage.rounds()
    assert (len(stage.table.marked), stage.table.statements) == (1, 0)
    assert (stage.report.marked, stage.report.deleted) == (1, 0)


def test_a_listed_row_is_judged_again_before_it_is_deleted():
    stage = _Stage([_row(1)])
    stage.rounds()
    stage.table.rows[(2,)] = _row(2)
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
    settings = CleanUpSettings(starts_now=starts_now)
    with capture_logs() as logs:
        _Stage([_row(1, numbers=()), _row(2, tags=())], settings=settings).rounds(2)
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


def test_the_entry_of_a_row_that_a_sweep_has_deleted_leaves_the_queue_at_once():
    stage = _Stage([], settings=_QUEUED)
    stage.table.rows[(1,)] = _row(1, numbers=())
    stage.cleaner.step()  # lists the row before its entry is written
    stage.publish(_row(1))
    stage.cleaner.step()
    assert (stage.table.rows, len(stage.table.queue)) == ({}, 1)
    stage.cleaner.step()
    assert stage.table.queue == set()


def test_an_entry_without_a_row_gets_one_more_try():
    stage = _after_a_sweep()
    stage.publish(_row(1), _row(2))
    not_yet_visible = stage.table.rows.pop((1,))
    del stage.table.rows[(2,)]
    stage.rounds()
    stage.table.rows[(1,)] = not_yet_visible
    stage.clock.now_ms += RETRY_MS
    assert (stage.rounds(), stage.table.queue) == ([], set())


@pytest.mark.parametrize(("backlog_ms", "rested_ms"), [(0, 0), (5_000, 6_000), (10**9, 60_000)])
def test_it_gives_way_to_a_backlog_but_not_for_ever(backlog_ms, rested_ms):
    pauses = []
    stage = _Stage([_row(1)], has_backlog=lambda: sum(pauses) < backlog_ms)
    stage.clock.pause = pauses.append
    assert (stage.rounds(), sum(pauses)) == ([], rested_ms)


@pytest.mark.parametrize(("rows", "requests"), [(2, 0), (3, 2)])
def test_idle_cursors_are_hurried_only_for_many_rows(monkeypatch, rows, requests):
    monkeypatch.setattr(schedule, "BUSY_ROWS", 3)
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
    monkeypatch.setattr(schedule, "BUSY_ROWS", 1)
    stage, pauses = _Stage([_row(1)]), []
    stage.table.lsn = 5
    for _ in range(60):
        pauses.append(stage.cleaner.step())
        stage.clock.now_ms += pauses[-1]
    assert (pauses[0], pauses[-1]) == (30, schedule.POLL_MS)
