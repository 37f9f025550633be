"""Encode published heads. A transaction writes one for each entity that it publishes."""

from collections.abc import Iterable, Sequence

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.murmur2 import partition_of
from bridge.core.model.positions import SortKey
from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import persistence_id_bytes
from bridge.core.relay.batching import BatchStep, EncodedBlock
from bridge.records.avro_object import AvroObject, Record
from bridge.records.outbound import SEND_TIME, OutboundRecord
from bridge.records.topic_facts import TopicFacts

__all__ = ["HeadRecords", "decode_head", "encode_head"]

_AVRO = AvroObject("published head", "published-head.avsc")


def encode_head(head: PublishedHead) -> bytes:
    """Encode an entity's head."""
    return _AVRO.encode({"last": head.last, "holes": head.bounds})


def decode_head(data: bytes) -> PublishedHead:
    """Decode an entity's head.

    Raises:
        OperatorError: the bytes are not a head.
    """
    return _AVRO.decode(data, _head)


def _head(record: Record) -> PublishedHead:
    bounds = record["holes"]
    ranges = tuple(zip(bounds[::2], bounds[1::2], strict=True))
    return PublishedHead(record["last"], IdRanges(ranges))


class HeadRecords:
    """Builds the records for a journal's compacted topic of published heads."""

    def __init__(self, topic: TopicFacts) -> None:
        self._topic = topic

    @property
    def identity(self) -> TopicIdentity:
        """The topic's identity, stored in the cursor: if it is lost, events are published again."""
        return TopicIdentity(self._topic.name, self._topic.topic_id, self._topic.partitions)

    def after(self, steps: Iterable[BatchStep[OutboundRecord]]) -> Sequence[OutboundRecord]:
        """Return the entities' heads after these steps. A row's sort key encodes its head.

        Parking an event advances the head too, so releasing it does not.
        """
        heads: dict[str, SortKey] = {}
        for step in steps:
            if step.heads:
                heads |= {pid: head.sort_key(0) for pid, head in step.heads.items()}
            elif step.row is not None and not (step.parking and step.parking.released):
                rows = step.row.rows if isinstance(step.row, EncodedBlock) else (step.row,)
                heads |= {row.persistence_id: row.place for row in rows}
        # Many entities have the same head: it is the sort key without the row's count.
        distinct = {sort_key[1:]: sort_key for sort_key in heads.values()}
        values = {
            head: encode_head(PublishedHead.at(sort_key)) for head, sort_key in distinct.items()
        }
        return [self._record(pid, values[sort_key[1:]]) for pid, sort_key in heads.items()]

    def _record(self, persistence_id: str, value: bytes) -> OutboundRecord:
        key = persistence_id_bytes(persistence_id)
        partition = partition_of(key, self._topic.partitions)
        return OutboundRecord(self._topic.name, partition, key, value, SEND_TIME, [])
