"""Find the events that a replay cannot send, because only their records are left."""

from collections.abc import Iterator

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback
from bridge.core.model.rows import EncodedRowKey, persistence_id_bytes
from bridge.reconcile.selection import EventFilter
from bridge.reconcile.topics import journal_topics, read_records

__all__ = ["PublishedEvents"]


class PublishedEvents:
    """The selected events that the journal's topics hold now.

    Create it before the journal is read. Each of these events then had a row, so one that the read
    does not find was deleted.

    Raises:
        BridgeError: the brokers cannot be read.
    """

    def __init__(self, context: JournalContext, wanted: EventFilter) -> None:
        self._context = context
        self._wanted = wanted
        of_tags = set(map(context.names.of_tag, wanted.tags))
        topics = (name for name in journal_topics(context) if name in of_tags or not wanted.tags)
        self._spans = context.whole_topics(topics)

    @property
    def may_lack_events(self) -> bool:
        """Whether some events may have no record of a relay there."""
        names = self._context.names
        has_expired = any(begin > 0 for begin, _ in self._spans.values())
        is_compacted = any(names.is_compacted(topic) for topic, _ in self._spans)
        return has_expired or is_compacted or self._context.journal.replaces_poller

    def keys(self, progress: ProgressCallback) -> Iterator[EncodedRowKey]:
        """Yield each event's persistence id and sequence number, once for each of its topics."""
        context, wanted = self._context, self._wanted
        keys, times_ms = set(map(persistence_id_bytes, wanted.keys)), wanted.times_ms
        for record in read_records(
            context.brokers.settings,
            self._spans,
            progress=progress,
            parts=wanted.limits_times,
            source=context.source,
        ):
            if record.key is None or record.sequence_nr is None:
                continue
            time_ms = record.parts[2] if record.parts else None
            if (not keys or record.key in keys) and (time_ms is None or time_ms in times_ms):
                yield record.key, record.sequence_nr
