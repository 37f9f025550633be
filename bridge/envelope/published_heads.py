"""Records of published heads: one for each entity of a transaction, in that transaction."""

from collections.abc import Iterable, Sequence

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.murmur2 import partition_of
from bridge.core.model.published_head import PublishedHead
from bridge.core.relay.batching import BatchStep
from bridge.envelope.avro_object import AvroObject
from bridge.envelope.parked_codec import persistence_id_bytes
from bridge.envelope.records import OutboundRecord, TopicFacts

__all__ = ["HeadRecords", "decode_head", "encode_head"]

_AVRO = AvroObject("published head", "published-head.avsc")
_NOW = 0
"""A timestamp that the client replaces by its clock."""


def encode_head(head: PublishedHead) -> bytes:
    """Value of an entity's head."""
    return _AVRO.encode({"last": head.last, "holes": head.bounds})


def decode_head(data: bytes) -> PublishedHead:
    """Read a head.

    Raises:
        OperatorError: the bytes are none.
    """
    try:
        record = _AVRO.decode(data)
        bounds = record["holes"]
        ranges = tuple(zip(bounds[::2], bounds[1::2], strict=True))
        return PublishedHead(record["last"], IdRanges(ranges))
    except (EOFError, ValueError, IndexError, KeyError, TypeError) as e:
        raise _AVRO.unreadable(data, e) from e


class HeadRecords:
    """Makes the records of one journal.

    Args:
        topic: the compacted topic of heads.
    """

    def __init__(self, topic: TopicFacts) -> None:
        self._topic = topic

    @property
    def identity(self) -> TopicIdentity:
        """The topic, for the cursor: without its records events would be published again."""
        return TopicIdentity(self._topic.name, self._topic.topic_id, self._topic.partitions)

    def behind(self, steps: Iterable[BatchStep[OutboundRecord]]) -> Sequence[OutboundRecord]:
        """Where the entities stand behind these steps; a row's place holds its entity's head.

        An event that was parked is taken, too. What is released was taken before.
        """
        heads = {
            step.row.persistence_id: step.row.place
            for step in steps
            if step.row is not None and not (step.parking and step.parking.released)
        }
        return [self._record(pid, PublishedHead.at(place)) for pid, place in heads.items()]

    def _record(self, persistence_id: str, head: PublishedHead) -> OutboundRecord:
        key = persistence_id_bytes(persistence_id)
        partition = partition_of(key, self._topic.partitions)
        return OutboundRecord(self._topic.name, partition, key, encode_head(head), _NOW, [])
