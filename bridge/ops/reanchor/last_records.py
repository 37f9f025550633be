"""Check that the database still has the last published events, which a failover may lose."""

from contextlib import closing

from bridge.config import Config
from bridge.envelope.digest import RowDigests
from bridge.envelope.parked_codec import ParkedLedger
from bridge.errors import OperatorError
from bridge.journals.ports.journal import JournalReader
from bridge.kafka.admin.topic_identity import possible_tag_topics
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.factory import read_parked, topic_names
from bridge.ops.verify.sources import open_source
from bridge.ops.verify.topics import TopicRecord, read_offset_ranges, read_records

__all__ = ["require_last_records"]

TAIL_OFFSETS = 20
"""Offsets read from the end of each partition, including transaction markers."""


def require_last_records(
    config: Config, name: str, brokers: Brokers, journal: JournalReader
) -> None:
    """Compare the last records of each partition with the journal.

    Args:
        journal: an attached reader.

    Raises:
        OperatorError: the journal lacks one of these events, or has different content for it.
    """
    names, topics = topic_names(config, name), brokers.topics
    found = topics.facts(possible_tag_topics(topics, names, f"{config.app}--"))
    spans = read_offset_ranges(
        brokers.settings, {one.name: one.partitions for one in found.values()}
    )
    tails = {
        partition: (max(begin, end - TAIL_OFFSETS), end)
        for partition, (begin, end) in spans.items()
    }
    ledger = read_parked(config, name, topics, brokers.settings)
    contents, absent = RowDigests(), dict[tuple[bytes, int], TopicRecord]()
    for record in read_records(brokers.settings, tails, contents=True):
        if record.key is None or record.sequence_nr is None or _is_lost(ledger, record):
            continue
        pid, number = record.key.decode("utf-8", "surrogatepass"), record.sequence_nr
        rows, _ = journal.read_entity(pid, number, number)
        if not rows:
            absent[record.key, number] = record
        elif contents.of(rows[0]) != record.content:
            raise _diverged(name, record, "has a different event with that sequence number")
    if absent:
        _require_not_lost(config, name, absent)


def _require_not_lost(
    config: Config, name: str, absent: dict[tuple[bytes, int], TopicRecord]
) -> None:
    """Require that events which the reader no longer returns were purged or deleted, not lost."""
    with closing(open_source(config, name, None)) as source:
        entities = sorted({pid for pid, _ in absent})
        for row in source.rows_of(entities):
            absent.pop((row.persistence_id, row.sequence_nr), None)
        purged = list(source.purged(entities, with_rows=False)) if absent else []
        kept = dict(source.kept_from(entities))
    for (pid, number), record in absent.items():
        known = any(one == pid and first <= number <= last for one, first, last in purged)
        if number >= kept.get(pid, 0) and not known:
            raise _diverged(name, record, "lacks it")


def _is_lost(ledger: ParkedLedger, record: TopicRecord) -> bool:
    """Return whether an earlier re-anchoring already recorded the event as lost."""
    pid = (record.key or b"").decode("utf-8", "surrogatepass")
    return ledger.has_lost(pid, record.sequence_nr or 0)


def _diverged(name: str, record: TopicRecord, how: str) -> OperatorError:
    event = f"{(record.key or b'').decode('utf-8', 'backslashreplace')!r}/{record.sequence_nr}"
    return OperatorError(
        f"journal {name}: event {event} is among the last records of {record.topic}, and "
        f"the database {how}: it is not the same history",
        "run `bridge cursors reanchor` without --same-history",
        code="reanchor-refused",
    )
