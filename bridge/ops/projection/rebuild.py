"""`bridge projection reset --from-journal`: apply the journal, and hand over to the workers."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import partial
from itertools import chain, islice

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback
from bridge.config import Config
from bridge.core.model.backoff import Backoff
from bridge.core.projection.digests import forgotten
from bridge.core.projection.offsets import (
    DEDUPE_WINDOW_OFFSETS,
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
)
from bridge.errors import ConfigError, OperatorError, UnavailableError
from bridge.kafka.admin.log_ranges import LogRange
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import topic_names
from bridge.kafka.record_formats import payload_decoder
from bridge.logs import get_logger
from bridge.ops.projection.journal_cut import JournalCut
from bridge.ops.projection.journal_events import JournalEvents
from bridge.ops.projection.topics import SubscribedTopics
from bridge.projections.hints import command
from bridge.projections.rebuild_mark import JOURNAL_PREFIX, events_left, new_mark
from bridge.projections.repairs import Restart
from bridge.projections.replays import Replays, read_replays
from bridge.projections.row_ids import mark_of, row_key
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import ClaimLostError
from bridge.projections.stores.control import PartitionStart
from bridge.projections.worker.applier import Applier
from bridge.projections.worker.assemble import journal_traits
from bridge.projections.worker.ports import PartitionId
from bridge.reconcile.verdict import IfUnknown
from bridge.records.subscription import Subscription

__all__ = ["Rebuild", "read_journals"]

_log = get_logger("bridge.projection")


_RETRY_PAUSE = Backoff(first_ms=200, max_ms=5_000)
_ENTRIES_AT_ONCE = 1_000


@contextmanager
def read_journals(
    projection: ProjectionSpec,
    config: Config,
    cut: SubscribedTopics,
    if_unknown: IfUnknown | None,
    progress: ProgressCallback,
) -> Iterator[Mapping[str, JournalEvents]]:
    """Return each journal's events that precede the high watermarks of `cut`; blocks.

    Raises:
        BridgeError: see `JournalCut.read_into`.
    """
    if projection.start == "now":
        raise ConfigError(
            f"projection {projection.name} has start='now', so it leaves out earlier events",
            "remove that argument, or reset it without --from-journal",
        )
    cut.await_stable()
    with ExitStack() as stack:
        spools = {}
        for name, traits in journal_traits(config).items():
            context = JournalContext(config, name, brokers_of(config))
            events = JournalEvents(context, projection.tags, cut.logs, traits.id_header)
            spools[name] = stack.enter_context(closing(events))
            JournalCut(projection, context, cut, if_unknown).read_into(events, progress)
        # A poller's rows may belong in topics that the relay has yet to create.
        if not any(events.count for events in spools.values()):
            cut.require_any()
        yield spools


class _JournalSubscription(Subscription):
    """Also knows the journal of an offset row that stands for one."""

    def journal_of(self, topic: str) -> str:
        if topic.startswith(JOURNAL_PREFIX):
            return topic.removeprefix(JOURNAL_PREFIX)
        return super().journal_of(topic)


class Rebuild:
    """One run of the command. It applies a journal as a worker applies a partition.

    Args:
        cut: its high watermarks are where the workers go on.

    Attributes:
        restart: the reset that must precede `run`.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        config: Config,
        cut: SubscribedTopics,
        spools: Mapping[str, JournalEvents],
    ) -> None:
        self._name = projection.name
        self._store = projection.store
        self._config = config
        self._spools = spools
        self._cut = cut
        self._mark = new_mark()
        names = {journal: topic_names(config, journal) for journal in config.journals}
        subscription = _JournalSubscription(projection.tags, names, journal_traits(config))
        self._applier = Applier(projection, subscription, _pause, None, payload_decoder(config))
        starts = {
            tp: PartitionStart(self._mark + cut.ids[tp[0]], log.end) for tp, log in cut.logs.items()
        }
        for name, spool in spools.items():
            starts[JOURNAL_PREFIX + name, 0] = PartitionStart(self._mark, -spool.count)
        self.restart = Restart(projection, cut.by_tag, starts)

    async def run(self, progress: ProgressCallback) -> None:
        """Apply the events, and let the workers go on.

        Raises:
            OperatorError: an event has failed, or another reset has taken over.
            BridgeError: the read model is misconfigured.
        """
        for name, spool in self._spools.items():
            await self._retrying(partial(self._apply, name, spool, progress))
            await self._retrying(partial(self._remember, name, spool))
        await self._retrying(partial(self._store.control.end_rebuild, self._name, self._mark))
        if events_left(await self._retrying(partial(self._store.stored, self._name))) is not None:
            raise self._taken_over()

    async def _apply(self, journal: str, spool: JournalEvents, progress: ProgressCallback) -> None:
        replays = await read_replays(self._store.control, self._name)
        claim: PartitionOwnership | None = replace(
            await self._claim((JOURNAL_PREFIX + journal, 0)),
            replays=replays and JournalReplays(replays, self._cut.logs, spool),
        )
        while claim is not None and claim.next_offset < 0:
            progress(f"applying {journal}", spool.count + claim.next_offset, spool.count)
            records = spool.records(claim.next_offset, self._applier.fetch_records)
            try:
                claim = await self._applier.apply(claim, records)
            except OperatorError as e:
                raise OperatorError(
                    e.what,
                    "the read model is incomplete, and its workers wait: correct the handler or "
                    "set on_error='dead_letter', and run "
                    f"{command('reset', self._name, '--from-journal')} again",
                    code=e.code,
                ) from e.__cause__
        if claim is None:
            raise ClaimLostError

    async def _remember(self, journal: str, spool: JournalEvents) -> None:
        """Store the dedupe state that the topics would have left, which `wait_for` also reads."""
        traits = journal_traits(self._config)[journal]
        for tp, log in self._cut.logs.items():
            entries = _heads(spool, tp, traits.source, log.end - 1)
            if traits.is_outbox:
                # The marks come first, or `wait_for` would take a head for a row's id.
                entries = chain(_row_entries(spool, tp, traits.source, log.end - 1), entries)
            claim = None
            while some := list(islice(entries, _ENTRIES_AT_ONCE)):
                claim = claim or await self._claim(tp)
                async with self._store.advance(claim, claim.next_offset, some):
                    pass

    async def _claim(self, tp: PartitionId) -> PartitionOwnership:
        stored = (await self._store.stored(self._name)).get(tp)
        if stored is not None and self._mark in stored.topic_id:
            # If a reset has deleted the row since, it comes back without a mark.
            claim = await self._store.claim(PartitionKey(self._name, *tp), "", 0)
            if claim.topic_id == stored.topic_id:
                return claim
        raise self._taken_over()

    async def _retrying[T](self, step: Callable[[], Awaitable[T]]) -> T:
        failures = 0
        while True:
            try:
                return await step()
            except ClaimLostError:  # the next claim shows why
                await _pause(_RETRY_PAUSE.first_ms)
            except UnavailableError as e:
                failures += 1
                _log.warning("unavailable", projection=self._name, code=e.code, error=e.what)
                await _pause(_RETRY_PAUSE.delay_ms(failures))

    def _taken_over(self) -> OperatorError:
        return OperatorError(
            f"projection {self._name} was reset again, so this rebuild has stopped",
            f"{command('status', self._name)} shows the progress of the later one",
            code="command-refused",
        )


def _heads(
    events: JournalEvents, tp: PartitionId, source: str, offset: int
) -> Iterator[IncomingEvent]:
    for pid, number, time_ms in events.heads(tp):
        yield IncomingEvent(EntityKey(source, pid), number, False, offset, forgotten(time_ms))


def _row_entries(
    events: JournalEvents, tp: PartitionId, source: str, offset: int
) -> Iterator[IncomingEvent]:
    """Yield what `row_entries` would have stored for a partition's events."""
    marks = set()
    for pid, number, row_id in events.row_ids(tp):
        if (mark := mark_of(row_id)) not in marks:
            marks.add(mark)
            yield IncomingEvent(EntityKey(source, mark), tp[1], True, offset)
        if row_id:
            yield IncomingEvent(EntityKey(source, row_key(pid, row_id)), number, True, offset)


async def _pause(ms: float) -> bool:
    await asyncio.sleep(ms / 1000)
    return False


class JournalReplays:
    """The `ReplayRule` of a rebuild: judges an event as its record, if that is retained.

    Args:
        logs: the partitions, as they were before their records were read into `spool`.
    """

    def __init__(
        self, replays: Replays, logs: Mapping[PartitionId, LogRange], spool: JournalEvents
    ) -> None:
        self._replays = replays
        self._spool = spool
        with_loss = {tp[0] for tp, log in logs.items() if log.start > replays.below.get(tp, 0)}
        # Every record that is gone from these topics had been passed.
        self._intact = {topic for topic, _ in replays.below} - with_loss
        self._with_expired_entities = {
            topic
            for (topic, _), reached in replays.reached.items()
            if reached.offset > DEDUPE_WINDOW_OFFSETS
        }

    def covers(self, topic: str, partition: int, offset: int) -> bool:  # noqa: ARG002
        return True

    def had_passed(
        self,
        topic: str,
        partition: int,  # noqa: ARG002
        event: IncomingEvent,
        head: int | None,
    ) -> bool:
        if record := self._spool.earlier_record((event.key.entity, event.sequence_nr), topic):
            recorded = event._replace(offset=record.offset, late=bool(record.late))
            return self._replays.had_passed(topic, record.partition, recorded, head)
        if topic in self._with_expired_entities and (head is None or topic in self._intact):
            return True
        return head is not None and event.sequence_nr <= head
