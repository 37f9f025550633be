"""Recognize the events of a journal that a projection had passed in its topics."""

from collections.abc import Mapping

from bridge.core.projection.offsets import DEDUPE_WINDOW_OFFSETS, IncomingEvent
from bridge.kafka.admin.log_ranges import LogRange
from bridge.ops.projection.spool import EventSpool
from bridge.projections.replays import Replays
from bridge.projections.worker.ports import PartitionId

__all__ = ["JournalReplays"]


class JournalReplays:
    """Implements `ReplayRule`. An event is judged as its record would be, if that is retained.

    Args:
        logs: the partitions, as they were before their records were read into `spool`.
    """

    def __init__(
        self, replays: Replays, logs: Mapping[PartitionId, LogRange], spool: EventSpool
    ) -> None:
        self._replays = replays
        self._spool = spool
        with_loss = {tp[0] for tp, log in logs.items() if log.start > replays.below.get(tp, 0)}
        # Every record that is gone from these topics had been passed.
        self._intact = {topic for topic, _ in replays.below} - with_loss
        self._with_expired_entities = {
            topic
            for (topic, _), one in replays.reached.items()
            if one.offset > DEDUPE_WINDOW_OFFSETS
        }

    def covers(self, topic: str, partition: int, offset: int) -> bool:  # noqa: ARG002
        return True

    def had_passed(
        self,
        topic: str,
        partition: int,
        event: IncomingEvent,
        head: int | None,
    ) -> bool:
        if record := self._spool.earlier_record((event.key.entity, event.sequence_nr), topic):
            partition, offset, late = record
            recorded = event._replace(offset=offset, late=bool(late))
            return self._replays.had_passed(topic, partition, recorded, head)
        if topic in self._with_expired_entities and (head is None or topic in self._intact):
            return True
        return head is not None and event.sequence_nr <= head
