"""Deliberate faults of the product: what the simulation has to find.

Each replaces one decision on which a promise rests. A simulation that lets one pass proves nothing.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field, replace
from itertools import count
from typing import Any, cast
from unittest.mock import patch

from bridge.core import relay_beginning, relay_machine
from bridge.core.batching import Batcher, EncodedRow, Step, rows_taken
from bridge.core.cursor import Cursor
from bridge.core.effects import Attached, CursorRead, Failed, Published
from bridge.core.heads import Heads, Sighting, _Run
from bridge.core.intake import Intake
from bridge.core.positions import WindowPosition
from bridge.core.relay_machine import RelayMachine, RelaySettings
from bridge.core.sharding import Shard
from bridge.core.snapshot import PgSnapshot
from bridge.core.unmarked import TransactionId
from bridge.envelope import cursor_codec
from bridge.envelope.cursor_codec import decode_cursor, encode_cursor
from bridge.envelope.parking import ParkingRecords
from bridge.envelope.subscription import Subscription
from bridge.errors import UnavailableError
from bridge.journals import memory as memory_journal
from bridge.journals import memory_identity, witness
from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.memory import MemoryJournal
from bridge.journals.memory_database import MemoryDatabase
from bridge.journals.memory_gaps import MemoryFence, MemoryGaps
from bridge.kafka.memory import MemoryCursorStore, MemoryPublisher
from bridge.kafka.memory_broker import BrokerError, MemoryBroker
from bridge.readmodels.memory import MemoryStore
from bridge.relay import aftermath
from bridge.relay.aftermath import Aftermath, Recalled
from bridge.relay.journal_lane import JournalLane
from bridge.relay.publisher_lane import PublisherLane
from tests.simulation.plan import Plan

__all__ = ["MUTATIONS", "Mutation"]

_INVERSION = frozenset({"inversion"})
_RESTORE = frozenset({"restore"})
_UNKNOWN = frozenset({"unknown_commit"})
_OUTAGES = {"faults": frozenset({"lost_marks"}), "relays": 1, "shards": 0, "steps": 2_000}
_BROKEN_CONNECTIONS = {"faults": frozenset({"unavailable"}), "relays": 2, "shards": 2}
_STARTS = {
    "faults": frozenset({"zombie", "takeover", "slow", "unavailable", "lost_answer"}),
    "relays": 2,
    "shards": 0,
    "steps": 400,
}
_LATE_TWICE = {
    "faults": frozenset({"inversion", "repeated_row"}),
    "relays": 1,
    "shards": 0,
    "entities": 2,
}
_BY_IDS = {
    "faults": frozenset({"late_commit", "rollback", "crash"}),
    "ordering": "gaps",
    "writers": 4,
}
_PREPARED = {**_BY_IDS, "faults": frozenset({"prepared", "database_crash"})}
_WORKERS = {
    "faults": frozenset({"zombie", "cut_off", "rebalance"}),
    "relays": 1,
    "projections": 2,
    "steps": 8_000,
}


@dataclass(frozen=True, slots=True)
class Mutation:
    """A fault, and within how many seeds it is found.

    Attributes:
        makes: replaces what has to be replaced, for as long as the context lasts.
        trouble: faults of the world without which this one does no harm.
        world: what else of the plans is set, by its name, so that it shows soon.
    """

    name: str
    within: int
    makes: Callable[[], AbstractContextManager[object]]
    trouble: frozenset[str] = frozenset()
    world: Mapping[str, Any] = field(default_factory=dict)

    def plans(self) -> Iterator[Plan]:
        """The worlds in which it has to be found."""
        for seed in range(self.within):
            plan = Plan.of_seed(seed)
            faults = plan.faults - {"prepared"} | self.trouble
            usual = {"faults": faults, "projections": 0, "ordering": "snapshot"}
            yield replace(plan, **{**usual, **self.world})


def _no_fence() -> AbstractContextManager[object]:
    numbers, init = count(), MemoryBroker.init
    return patch.object(
        MemoryBroker, "init", lambda self, name: init(self, f"{name}-{next(numbers)}")
    )


def _cursor_outside(*, first: bool) -> AbstractContextManager[object]:
    def publish(lane: PublisherLane, effect: Any, meanwhile: Callable[[], None]) -> Any:
        steps, publisher = effect.batch.steps, lane.publisher
        cursor = effect.cursor.moved(steps[-1].position, rows_taken(steps), 0)
        records = [r for step in steps if step.row is not None for r in step.row.records]
        behind: tuple[list[Any], Cursor] = ([], cursor)
        before = (records, effect.cursor)
        for sent, named in (behind, (records, cursor)) if first else (before, behind):
            if failure := publisher.begin() or publisher.send(sent):
                return failure
            meanwhile()
            if failure := publisher.commit(encode_cursor(named)):
                return failure
        return Published(len(steps), cursor)

    return patch.object(PublisherLane, "_publish", publish)


def _sorted_by_txid() -> AbstractContextManager[object]:
    behind = MemoryJournal._behind

    def by_txid(journal: MemoryJournal, window: WindowPosition) -> Any:
        txids = {s.row.place: s.txid for s in journal._database.rows()}
        return sorted(behind(journal, window), key=lambda row: (txids[row.place], row.place))

    return patch.object(MemoryJournal, "_behind", by_txid)


def _no_xip_below() -> AbstractContextManager[object]:
    return patch.object(
        memory_journal, "in_window", lambda txid, old, new: txid >= old.xmax and new.sees(txid)
    )


def _snapshot_without_open() -> AbstractContextManager[object]:
    def snapshot(database: MemoryDatabase) -> PgSnapshot:
        xmax = database._latest_ended + 1
        return PgSnapshot(xmax, xmax, frozenset())

    return patch.object(MemoryDatabase, "snapshot", snapshot)


def _no_barrier() -> AbstractContextManager[object]:
    read = MemoryJournal.read

    def without(journal: MemoryJournal, position: Any, *, settle: bool) -> Any:
        with patch.object(journal._database, "flush", lambda: None):
            return read(journal, position, settle=settle)

    return patch.object(MemoryJournal, "read", without)


def _unknown_is_committed() -> AbstractContextManager[object]:
    commit = MemoryPublisher.commit

    def believing(publisher: MemoryPublisher, *cursor: Any) -> Failed | None:
        failure = commit(publisher, *cursor)
        if failure is not None and "committing" in failure.error.what:
            return publisher.open(0)
        return failure

    return patch.object(MemoryPublisher, "commit", believing)


def _unknown_is_resent() -> AbstractContextManager[object]:
    publish = PublisherLane._publish

    def again(lane: PublisherLane, effect: Any, meanwhile: Callable[[], None]) -> Any:
        outcome = publish(lane, effect, meanwhile)
        if isinstance(outcome, Failed) and "committing" in outcome.error.what:
            return lane.publisher.open(0) or publish(lane, effect, meanwhile)
        return outcome

    return patch.object(PublisherLane, "_publish", again)


def _cursor_kept() -> AbstractContextManager[object]:
    recalled = RelayMachine._recalled

    def keeping(machine: RelayMachine[Any], outcome: CursorRead) -> None:
        recalled(machine, replace(outcome, cursor=machine.cursor or outcome.cursor))

    return patch.object(RelayMachine, "_recalled", keeping)


@contextmanager
def _cursor_up_to_stable() -> Iterator[None]:
    def ends(aftermath: Aftermath, places: Any) -> Any:
        return aftermath._tails.ends(places)

    def latest(store: MemoryCursorStore) -> Cursor | None:
        try:
            values = [record.value for record in store._broker.committed(*store._where)]
        except BrokerError as e:
            raise UnavailableError(e.name) from e
        return decode_cursor(values[-1]) if values and values[-1] else None

    with patch.object(MemoryCursorStore, "latest", latest), patch.object(Aftermath, "_ends", ends):
        yield


def _no_generations() -> AbstractContextManager[object]:
    receive = RelayMachine.receive

    def any_generation(machine: RelayMachine[Any], effect: Any, outcome: Any, now: float) -> None:
        if getattr(effect, "generation", machine._generation) != machine._generation:
            effect = replace(effect, generation=machine._generation)
        receive(machine, effect, outcome, now)

    return patch.object(RelayMachine, "receive", any_generation)


def _no_put_back() -> AbstractContextManager[object]:
    return patch.object(Intake, "put_back", lambda intake, steps: None)  # noqa: ARG005


def _sightings(taken_for_next: set[Sighting]) -> AbstractContextManager[object]:
    observe = Heads.observe

    def blind(heads: Heads, persistence_id: str, sequence_nr: int) -> Sighting:
        sighting = observe(heads, persistence_id, sequence_nr)
        return Sighting.NEXT if sighting in taken_for_next else sighting

    return patch.object(Heads, "observe", blind)


def _no_witness() -> AbstractContextManager[object]:
    return patch.object(memory_identity, "require_same", lambda *_: None)


def _position_of_window() -> AbstractContextManager[object]:
    def position(step: Step[Any]) -> Any:
        window = step.window
        if step.end is None and isinstance(window, WindowPosition) and window.new is not None:
            return WindowPosition(window.new)
        return step.end or window

    return patch.object(Step, "position", property(position))


def _heads_kept() -> AbstractContextManager[object]:
    return patch.object(Heads, "clear", lambda heads: None)  # noqa: ARG005


@contextmanager
def _read_ahead_kept() -> Iterator[None]:
    reset, clear = Intake.reset, Batcher.clear

    def keeping(intake: Intake[Any], *args: Any) -> None:
        with patch.object(Batcher, "clear", lambda batcher: None):  # noqa: ARG005
            reset(intake, *args)

    with patch.object(Intake, "reset", keeping), patch.object(Batcher, "clear", clear):
        yield


def _not_marked_late() -> AbstractContextManager[object]:
    def unmarked(records: ParkingRecords, row: EncodedRow[Any]) -> EncodedRow[Any]:  # noqa: ARG001
        return row

    return patch.object(ParkingRecords, "mark_late", unmarked)


def _first_page_only() -> AbstractContextManager[object]:
    cut = MemoryJournal._cut
    return patch.object(MemoryJournal, "_cut", lambda self, rows: (cut(self, rows)[0], False))


def _nothing_recent() -> AbstractContextManager[object]:
    attach = MemoryJournal.attach

    def forgetful(journal: MemoryJournal, cursor: Cursor | None) -> Attached:
        return replace(attach(journal, cursor), recent=())

    return patch.object(MemoryJournal, "attach", forgetful)


def _inverted_as_next() -> AbstractContextManager[object]:
    return _sightings({Sighting.INVERTED, Sighting.UNKNOWN})


def _duplicates_as_next() -> AbstractContextManager[object]:
    return _sightings({Sighting.DUPLICATE})


def _witness_driven_out() -> AbstractContextManager[object]:
    return patch.object(witness, "_standing_witness", lambda *_: None)


def _forgets_what_came_late() -> AbstractContextManager[object]:
    return patch.object(_Run, "_judge_below", lambda *_: Sighting.UNKNOWN)


def _shards_not_told_apart() -> AbstractContextManager[object]:
    return patch.object(Shard, "owns", lambda shard, persistence_id: True)  # noqa: ARG005


def _begins_where_others_stand() -> AbstractContextManager[object]:
    begin = relay_beginning.beginning

    def at_sibling(settings: RelaySettings, attached: Attached, sibling: Cursor | None) -> Any:
        return begin(settings, attached, sibling and replace(sibling, origin=sibling.position))

    return patch.object(relay_machine, "beginning", at_sibling)


def _goes_back_to_where_others_began() -> AbstractContextManager[object]:
    published = RelayMachine._published

    def remembering(machine: RelayMachine[Any], *outcome: Any) -> None:
        sibling = machine._sibling
        published(machine, *outcome)
        machine._sibling = sibling

    return patch.object(RelayMachine, "_published", remembering)


def _begins_on_a_restored_journal() -> AbstractContextManager[object]:
    return patch.object(JournalLane, "_require_past_of_siblings", lambda lane: None)  # noqa: ARG005


def _no_fence_between_workers() -> AbstractContextManager[object]:
    return patch.object(MemoryStore, "_require", lambda store, claim: None)  # noqa: ARG005


def _taken_from_each_topic() -> AbstractContextManager[object]:
    return patch.object(Subscription, "takes", lambda subscription, event: True)  # noqa: ARG005


def _no_second_read() -> AbstractContextManager[object]:
    """What a fence says is applied to rows that were read before it passed."""
    page = GapsJournal._page

    def fence_first(journal: GapsJournal, *read: Any) -> Any:
        journal._ask_fence()
        return page(journal, *read)

    return patch.object(GapsJournal, "_page", fence_first)


def _fence_before_first_read() -> AbstractContextManager[object]:
    """The fence is the one that was taken when the journal was attached."""
    attach = GapsJournal.attach

    def early(journal: GapsJournal, cursor: Cursor | None) -> Attached:
        attached, database = attach(journal, cursor), cast(MemoryGaps, journal._database)
        fence = MemoryGaps.take_fence(database)
        cast(Any, database).take_fence = lambda: fence
        return attached

    return patch.object(GapsJournal, "attach", early)


def _nobody_fenced() -> AbstractContextManager[object]:
    return patch.object(MemoryFence, "has_passed", lambda fence: True)  # noqa: ARG005


def _prepared_not_fenced() -> AbstractContextManager[object]:
    def has_passed(fence: MemoryFence) -> bool:
        left = fence._open & fence._database.open_transactions()
        return all(map(fence._database.is_prepared, left))

    return patch.object(MemoryFence, "has_passed", has_passed)


def _missing_not_in_cursor() -> AbstractContextManager[object]:
    return patch.object(cursor_codec, "_distances", lambda ids: [])  # noqa: ARG005


@contextmanager
def _marks_believed() -> Iterator[None]:
    def recall(aftermath: Aftermath) -> Recalled:
        return Recalled(aftermath._cursors.latest(), TransactionId(1, 0))

    with (
        patch.object(Aftermath, "recall", recall),
        patch.object(Aftermath, "vouch", lambda *_: None),
    ):
        yield


def _nothing_restored() -> AbstractContextManager[object]:
    return patch.object(aftermath, "committed_unseen", lambda *_: [])


MUTATIONS = (
    Mutation("no-fence", 100, _no_fence),
    Mutation("cursor-before-records", 100, lambda: _cursor_outside(first=True)),
    Mutation("cursor-after-records", 100, lambda: _cursor_outside(first=False)),
    Mutation("window-sorted-by-txid", 100, _sorted_by_txid),
    Mutation("window-without-open-ones-below", 100, _no_xip_below),
    Mutation("snapshot-without-open-ones", 100, _snapshot_without_open),
    Mutation("no-durability-barrier", 100, _no_barrier),
    Mutation("unknown-outcome-is-committed", 100, _unknown_is_committed, _UNKNOWN),
    Mutation("unknown-outcome-is-resent", 200, _unknown_is_resent, _UNKNOWN),
    Mutation("cursor-kept-across-producers", 100, _cursor_kept, _UNKNOWN),
    Mutation("cursor-read-up-to-stable-offset", 100, _cursor_up_to_stable),
    Mutation("late-outcomes-accepted", 100, _no_generations),
    Mutation("cut-transaction-not-put-back", 100, _no_put_back),
    Mutation("no-duplicate-filter", 100, _duplicates_as_next),
    Mutation("no-inversion-guard", 100, _inverted_as_next, _INVERSION),
    Mutation("late-not-marked", 100, _not_marked_late, _INVERSION),
    Mutation("witness-not-checked", 100, _no_witness, _RESTORE),
    Mutation("position-of-the-window", 100, _position_of_window),
    Mutation("heads-kept-when-starting-over", 100, _heads_kept),
    Mutation("read-ahead-kept-when-starting-over", 100, _read_ahead_kept),
    Mutation("witness-of-a-successor-driven-out", 200, _witness_driven_out, world=_STARTS),
    Mutation("late-events-forgotten", 200, _forgets_what_came_late, world=_LATE_TWICE),
    Mutation("first-page-of-a-window-only", 100, _first_page_only),
    Mutation("recent-events-not-recalled", 100, _nothing_recent),
    Mutation("shards-not-told-apart", 100, _shards_not_told_apart),
    Mutation("shard-begins-where-others-stand", 100, _begins_where_others_stand),
    Mutation(
        "shard-goes-back-to-where-others-began",
        100,
        _goes_back_to_where_others_began,
        world=_BROKEN_CONNECTIONS,
    ),
    Mutation("shard-begins-on-a-restored-journal", 100, _begins_on_a_restored_journal, _RESTORE),
    Mutation("no-fence-between-workers", 100, _no_fence_between_workers, world=_WORKERS),
    Mutation(
        "event-taken-from-each-of-its-topics", 100, _taken_from_each_topic, world={"projections": 2}
    ),
    Mutation("ids-given-up-without-second-read", 200, _no_second_read, world=_BY_IDS),
    Mutation("fence-before-first-read", 200, _fence_before_first_read, world=_BY_IDS),
    Mutation("ids-given-up-without-fence", 100, _nobody_fenced, world=_BY_IDS),
    Mutation("prepared-not-waited-for", 100, _prepared_not_fenced, world=_PREPARED),
    Mutation("missing-ids-not-in-cursor", 100, _missing_not_in_cursor, world=_BY_IDS),
    Mutation("marks-believed", 100, _marks_believed, world=_OUTAGES),
    Mutation("committed-and-unseen-left-so", 200, _nothing_restored, world=_OUTAGES),
)
