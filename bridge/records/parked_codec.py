"""The keys and values of the compacted topic of parked entities, and the state they build."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.parking import (
    REGISTRY_UNAVAILABLE,
    ParkedEntity,
    ParkingKey,
    ReleaseRequest,
    parking_key,
)
from bridge.core.model.rows import persistence_id_bytes, persistence_id_text
from bridge.core.model.runs import RunChunk, RunChunks, Runs, chunk_changes, in_runs
from bridge.errors import OperatorError
from bridge.records.avro_object import AvroObject, Record

__all__ = [
    "PAUSE_KEY_PREFIX",
    "ParkedLedger",
    "decode_request",
    "discarded_key",
    "encode_entity",
    "encode_lost",
    "encode_request",
    "entity_entries",
    "entity_key",
    "is_request",
    "lost_key",
    "note_key",
    "request_key",
    "truncate_text",
]


_ENTITY = AvroObject("parked entity", "parked-entity-2.avsc", "parked-entity.avsc")
_REGISTRY_SENTENCE = "it waits for the schema registry, and is released when that is back"
"""Stands for `REGISTRY_UNAVAILABLE` in the reason of a record without a reason code."""

_REQUEST = AvroObject("release request", "parked-request.avsc")
_LOST = AvroObject("lost events", "parked-lost.avsc")
_CHUNK = AvroObject("waiting events", "parked-waiting.avsc")
_MAX_TEXT = 2_000
_BEFORE_TYPE = b"\xff"
"""Separates id and aggregate type in a key; UTF-8 never has this byte."""

PAUSE_KEY_PREFIX = f"request/{STAND_IN_PREFIX}pause/".encode()
"""The start of the keys of `bridge.records.pause_codec`; no entity has such an id."""


def truncate_text(text: str) -> str:
    """Truncate a free-text field and escape lone surrogates, so that any record can hold it."""
    return text[:_MAX_TEXT].encode("utf-8", "backslashreplace").decode()


def entity_key(key: ParkingKey) -> bytes:
    """Return the key of an entity's parked state."""
    return b"entity/" + _key_bytes(key)


def request_key(key: ParkingKey) -> bytes:
    """Return the key of an entity's release request; it has at most one."""
    return b"request/" + _key_bytes(key)


def is_request(key: bytes | None, value: bytes | None) -> bool:
    """Return whether a command wrote this record; relays write only tombstones for requests."""
    prefix = PAUSE_KEY_PREFIX if value is None else request_key("")
    return key is not None and key.startswith(prefix)


def discarded_key(persistence_id: str, sequence_nr: int) -> bytes:
    """Return the key of a discarded event's audit record."""
    return b"discarded/" + persistence_id_bytes(persistence_id) + b"/%d" % sequence_nr


def lost_key(persistence_id: str) -> bytes:
    """Return the key of an entity's events that the topics hold and the journal has lost."""
    return b"lost/" + persistence_id_bytes(persistence_id)


def note_key(name: str) -> bytes:
    """Return the key of a command's note. Notes are in partition 0, and relays ignore them."""
    return b"note/" + name.encode()


def entity_entries(
    key: ParkingKey, before: ParkedEntity | None, after: ParkedEntity | None
) -> Iterator[tuple[bytes, bytes | None]]:
    """Yield the keys and values that change an entity's stored state; None is a tombstone.

    A reader that has seen only some of them misses no waiting event.

    Args:
        before: the stored state. It may be None if it has no chunks.
    """
    changed, gone = chunk_changes(
        before.chunks if before else None, after.chunks if after else None
    )
    for chunk in reversed(changed):  # ranges only move to later chunks
        yield _chunk_key(key, chunk.first), _CHUNK.encode({"numbers": _run_records(chunk.runs)})
    if not (changed and before and after and before.with_chunks(None) == after.with_chunks(None)):
        yield entity_key(key), None if after is None else encode_entity(after)
    yield from ((_chunk_key(key, first), None) for first in gone)


def _chunk_key(key: ParkingKey, first: int) -> bytes:
    return b"waiting/" + _key_bytes(key) + b"/%d" % first


def encode_entity(entity: ParkedEntity) -> bytes:
    """Encode an entity's parked state, without its chunks."""
    record = {
        "persistence_id": persistence_id_bytes(entity.persistence_id),
        "waiting": _run_records(entity.head),
        "order_from": entity.order_from,
        "reason": truncate_text(entity.reason),
        "parked_at_ms": entity.parked_at_ms,
        "reason_code": entity.reason_code,
    }
    return _ENTITY.encode(record)


def encode_request(request: ReleaseRequest) -> bytes:
    """Encode a release request, which also serves as a discarded event's audit record."""
    return _REQUEST.encode(
        {
            "persistence_id": persistence_id_bytes(request.persistence_id),
            "request_id": request.request_id,
            "discard": request.discard,
            "by": truncate_text(request.by),
            "note": truncate_text(request.note),
            "requested_at_ms": request.requested_at_ms,
        }
    )


def encode_lost(numbers: Runs) -> bytes:
    """Encode the sequence numbers of an entity's lost events."""
    return _LOST.encode({"numbers": _run_records(numbers)})


@dataclass(slots=True)
class ParkedLedger:
    """The state built by applying the topic's records in order.

    Attributes:
        entities: the parked entities.
        requests: the pending release requests, by the key of their entity.
        discarded: the request that discarded each (persistence id, sequence number).
        lost: by persistence id, the sequence numbers of events that the topics hold and a restored
            journal has lost.
        notes: the undecoded notes of commands, by name.
        aggregate_types: all types that have occurred in the keys of `entities`.
        chunks: those of `entities`, and those whose entity's record has not been read yet.
    """

    entities: dict[ParkingKey, ParkedEntity] = field(default_factory=dict)
    requests: dict[ParkingKey, ReleaseRequest] = field(default_factory=dict)
    discarded: dict[tuple[str, int], ReleaseRequest] = field(default_factory=dict)
    lost: dict[str, Runs] = field(default_factory=dict)
    notes: dict[str, bytes] = field(default_factory=dict)
    aggregate_types: set[str] = field(default_factory=set, compare=False)
    chunks: dict[ParkingKey, RunChunks] = field(default_factory=dict, compare=False)

    def entities_of(self, persistence_id: str) -> list[ParkedEntity]:
        """Return the parked entities with this id: the whole id, or some of its aggregate types."""
        keys = (
            parking_key(persistence_id, aggregate_type)
            for aggregate_type in (None, *self.aggregate_types)
        )
        return [self.entities[key] for key in keys if key in self.entities]

    def is_parked(self, persistence_id: str, sequence_nr: int) -> bool:
        """Return whether this event is waiting."""
        return any(entity.holds(sequence_nr) for entity in self.entities_of(persistence_id))

    def has_lost(self, persistence_id: str, sequence_nr: int) -> bool:
        """Return whether the topics hold a lost event with this sequence number."""
        return in_runs(self.lost.get(persistence_id, ()), sequence_nr)

    def apply_all(self, records: Iterable[tuple[bytes | None, bytes | None]]) -> None:
        """Apply each key's last value. An entity's record is rewritten for each parked event."""
        latest: dict[bytes | None, bytes | None] = {}
        for key, value in records:
            latest.pop(key, None)
            latest[key] = value
        for key, value in latest.items():
            self.apply(key, value)

    def apply(self, key: bytes | None, value: bytes | None) -> None:
        """Apply one record; a tombstone deletes its key.

        Raises:
            OperatorError: the record does not belong in this topic.
        """
        if key is not None and key.startswith(PAUSE_KEY_PREFIX):
            return
        kind, _, rest = (key or b"").partition(b"/")
        holds_request = kind in (b"request", b"discarded")
        request = None if value is None or not holds_request else decode_request(value)
        match kind:
            case b"entity":
                found, type_ = _parse_key(rest)
                entity = None if value is None else _ENTITY.decode(value, _entity)
                entity = entity and entity.with_chunks(self.chunks.get(found))
                _put(self.entities, found, entity and replace(entity, aggregate_type=type_))
                if type_ is not None:
                    self.aggregate_types.add(type_)
            case b"waiting" if (number := rest.rpartition(b"/")[2]).removeprefix(b"-").isdigit():
                self._apply_chunk(_parse_key(rest[: -len(number) - 1])[0], int(number), value)
            case b"request":
                found, type_ = _parse_key(rest)
                _put(self.requests, found, request and replace(request, aggregate_type=type_))
            case b"note":
                _put(self.notes, persistence_id_text(rest), value)
            case b"lost":
                numbers = None if value is None else _LOST.decode(value, _numbers)
                _put(self.lost, persistence_id_text(rest), numbers)
            case b"discarded" if (number := rest.rpartition(b"/")[2]).isdigit():
                pid = rest[: -len(number) - 1]
                _put(self.discarded, (persistence_id_text(pid), int(number)), request)
            case _ if value is not None:
                raise _unknown_key(key)

    def _apply_chunk(self, key: ParkingKey, first: int, value: bytes | None) -> None:
        chunks = self.chunks.get(key)
        if runs := () if value is None else _CHUNK.decode(value, _numbers):
            chunks = chunks.put(RunChunk.of(runs)) if chunks else RunChunks((), RunChunk.of(runs))
        else:
            chunks = chunks and chunks.without(first)
        _put(self.chunks, key, chunks)
        if key in self.entities:
            self.entities[key] = self.entities[key].with_chunks(chunks)

    def add(self, other: ParkedLedger) -> None:
        """Merge another shard's ledger; shards have no entity in common."""
        self.entities |= other.entities
        self.requests |= other.requests
        self.discarded |= other.discarded
        self.lost |= other.lost
        self.notes |= other.notes
        self.aggregate_types |= other.aggregate_types
        self.chunks |= other.chunks


def _key_bytes(key: ParkingKey) -> bytes:
    return _BEFORE_TYPE.join(map(persistence_id_bytes, (key,) if isinstance(key, str) else key))


def _parse_key(data: bytes) -> tuple[ParkingKey, str | None]:
    """Return an entity's key and its aggregate type."""
    pid, typed, rest = data.partition(_BEFORE_TYPE)
    aggregate_type = persistence_id_text(rest) if typed else None
    return parking_key(persistence_id_text(pid), aggregate_type), aggregate_type


def _put[K, V](found: dict[K, V], key: K, value: V | None) -> None:
    if value is None:
        found.pop(key, None)
    else:
        found[key] = value


def _entity(record: Record) -> ParkedEntity:
    implied = REGISTRY_UNAVAILABLE if _REGISTRY_SENTENCE in record["reason"] else None
    return ParkedEntity(
        persistence_id=persistence_id_text(record["persistence_id"]),
        waiting=_runs(record["waiting"]),
        order_from=record["order_from"],
        reason=record["reason"],
        parked_at_ms=record["parked_at_ms"],
        reason_code=record.get("reason_code", implied),
    )


def _numbers(record: Record) -> Runs:
    return _runs(record["numbers"])


def _run_records(runs: Runs) -> list[Record]:
    return [{"first": first, "last": last} for first, last in runs]


def _runs(records: list[Record]) -> Runs:
    return tuple((run["first"], run["last"]) for run in records)


def decode_request(data: bytes) -> ReleaseRequest:
    """Decode a release request; raises `OperatorError` if the record is corrupt."""
    return _REQUEST.decode(data, _request)


def _request(record: Record) -> ReleaseRequest:
    persistence_id = persistence_id_text(record["persistence_id"])
    return ReleaseRequest(**{**record, "persistence_id": persistence_id})


def _unknown_key(key: bytes | None) -> OperatorError:
    shown = (key or b"").decode("utf-8", "backslashreplace")
    return OperatorError(
        f"the topic of parked entities holds a record with key {shown!r}",
        "another producer writes to it; grant the Write ACL only to the relay and its operators, "
        "and write a tombstone for that key",
        code="state-unreadable",
    )
