"""Encode and decode cursors in Avro single-object encoding."""

from collections import Counter
from dataclasses import asdict, fields

from bridge.core.model.cursor import (
    Cursor,
    EventDigest,
    JournalIdentity,
    LastEvents,
    PartitionSwitch,
    Resharding,
    Routing,
    TopicIdentity,
)
from bridge.core.model.discovery_stats import DiscoveryStats, FoundBy
from bridge.core.model.gtids import GtidState
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.lateness import LatenessHistogram
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import (
    BackfillPosition,
    BinlogPosition,
    GapsPosition,
    Position,
    SequencePosition,
    SortKey,
    WalPosition,
    WatermarkPosition,
    WindowPosition,
)
from bridge.core.model.rows import persistence_id_bytes, persistence_id_text
from bridge.records.avro_object import AvroObject, Record

__all__ = ["decode_cursor", "encode_cursor"]

_AVRO = AvroObject(
    "cursor", *(f"cursor-{version}.avsc" for version in (8, 7, 6, 5, 4, 3, 2)), "cursor.avsc"
)

_BASELINE = "baseline"
_DELETED = "deleted="


def encode_cursor(cursor: Cursor) -> bytes:
    """Encode a cursor with the newest schema."""
    return _AVRO.encode(_to_record(cursor))


def decode_cursor(data: bytes) -> Cursor:
    """Decode a cursor of any known schema.

    Raises:
        OperatorError: the bytes are not a cursor, or this version does not know their schema.
    """
    return _AVRO.decode(data, _from_record)


def _to_record(cursor: Cursor) -> Record:
    routing, last = cursor.routing, cursor.last_events
    return {
        "app": cursor.app,
        "journal": cursor.journal,
        "shard": cursor.shard,
        "shards": cursor.shards,
        "owner": cursor.owner,
        "system": cursor.identity.system,
        "timeline": cursor.identity.timeline,
        "witness": cursor.identity.witness,
        "log": cursor.identity.log,
        "origin": _position_record(cursor.origin),
        "position": _position_record(cursor.position),
        "topics": [_topic_record(topic) for topic in cursor.topics],
        "rows": cursor.rows,
        "committed_at_ms": cursor.committed_at_ms,
        "resharding": None if cursor.resharding is None else asdict(cursor.resharding),
        # Without a union's branch, the writer would validate the whole value to find it.
        "routing": routing and ("bridge.cursor.Routing", _routing_record(routing)),
        "last_events": last and ("bridge.cursor.LastEvents", _last_events_record(last)),
    }


def _topic_record(topic: TopicIdentity) -> Record:
    switches = [
        {"before": before, "after": after, "ends": [{"partition": p, "offset": o} for p, o in ends]}
        for before, after, ends in topic.switches
    ]
    return {
        "name": topic.name,
        "topic_id": topic.topic_id,
        "partitions": topic.partitions,
        "switches": switches,
    }


def _topic(record: Record) -> TopicIdentity:
    switches = tuple(
        PartitionSwitch(
            switch["before"],
            switch["after"],
            tuple((e["partition"], e["offset"]) for e in switch["ends"]),
        )
        for switch in record.get("switches", ())  # earlier schemas lack them
    )
    return TopicIdentity(**{**record, "switches": switches})


def _routing_record(routing: Routing) -> Record:
    return {
        "template": routing.template,
        "mapping": dict(routing.mapping),
        "everything": routing.everything,
        "columns": routing.columns,
        "format": routing.format,
    }


def _routing(record: Record) -> Routing:
    return Routing(**{**record, "mapping": tuple(sorted(record["mapping"].items()))})


def _last_events_record(last: LastEvents) -> Record:
    events = [
        {"persistence_id": persistence_id_bytes(pid), "sequence_nr": number, "digest": digest}
        for pid, number, digest in last.events
    ]
    return {"witness": last.witness, "events": events}


def _last_events(record: Record) -> LastEvents:
    events = (
        EventDigest(persistence_id_text(e["persistence_id"]), e["sequence_nr"], e["digest"])
        for e in record["events"]
    )
    return LastEvents(record["witness"], tuple(events))


def _position_record(position: Position) -> tuple[str, Record]:
    match position:
        case BackfillPosition(by_entity, after):
            record: Record = {"by_entity": by_entity, "after": _list(after)}
            return "bridge.cursor.History", record
        case WindowPosition(old, new, after):
            end = None if new is None else str(new)
            return "bridge.cursor.Window", {"old": str(old), "new": end, "after": _list(after)}
        case SequencePosition(number):
            return "bridge.cursor.Sequence", {"after": number}
        case GapsPosition(highest, missing, retired):
            ids = {"missing": _distances(missing), "retired": _distances(retired)}
            return "bridge.cursor.Gaps", {"highest": highest, **ids}
        case WalPosition(lsn, rows, last):
            return "bridge.cursor.Wal", {"lsn": lsn, "rows": rows, "last_number": last}
        case BinlogPosition(taken, rows, last):
            return "bridge.cursor.Binlog", {"gtids": str(taken), "rows": rows, "last_number": last}
        case WatermarkPosition(after, swept, feed):
            keys = {"looked_after": _list(after), "swept": swept, "feed": feed}
            return "bridge.cursor.Watermark", {**keys, "tally": _tally_record(position)}


def _tally_record(position: WatermarkPosition) -> Record:
    """Encode the statistics and the baseline.

    The schema has no fields for the baseline and the count of deleted events. So two keys of the
    map `found` hold them, and their count of 0 sets them apart from the real ones.
    """
    tally = position.tally
    record = {field.name: getattr(tally, field.name) for field in fields(tally)}
    found = tally.by_name
    if deleted := record.pop("deleted"):
        found[f"{_DELETED}{deleted}"] = 0
    if position.has_baseline:
        found[_BASELINE] = 0
    lateness = [{"up_to_ms": ms, "samples": count} for ms, count in tally.lateness.buckets]
    return {**record, "found": found, "lateness": lateness}


def _stats(record: Record) -> DiscoveryStats:
    found = Counter({FoundBy(by): count for by, count in record["found"].items() if count})
    deleted = sum(int(key.removeprefix(_DELETED)) for key in record["found"] if _DELETED in key)
    lateness = LatenessHistogram(
        tuple((bucket["up_to_ms"], bucket["samples"]) for bucket in record["lateness"])
    )
    return DiscoveryStats(**{**record, "found": found, "lateness": lateness, "deleted": deleted})


def _from_record(record: Record) -> Cursor:
    return Cursor(
        app=record["app"],
        journal=record["journal"],
        shard=record["shard"],
        shards=record["shards"],
        owner=record["owner"],
        identity=JournalIdentity(
            record["system"], record["timeline"], record["witness"], record.get("log")
        ),
        origin=_position(record["origin"]),
        position=_position(record["position"]),
        topics=tuple(map(_topic, record["topics"])),
        rows=record["rows"],
        committed_at_ms=record["committed_at_ms"],
        # Earlier schemas lack these.
        resharding=Resharding(**found) if (found := record.get("resharding")) else None,
        routing=_routing(found) if (found := record.get("routing")) else None,
        last_events=_last_events(found) if (found := record.get("last_events")) else None,
    )


def _position(record: Record) -> Position:
    if "by_entity" in record:
        return BackfillPosition(record["by_entity"], _sort_key(record["after"]))
    if "old" in record:
        new = record["new"]
        return WindowPosition(
            PgSnapshot.parse(record["old"]),
            None if new is None else PgSnapshot.parse(new),
            _sort_key(record["after"]),
        )
    if "highest" in record:
        missing, retired = _ranges(record["missing"]), _ranges(record["retired"])
        return GapsPosition(record["highest"], missing, retired)
    last_number = record.get("last_number", 0)  # earlier schemas lack it
    if "lsn" in record:
        return WalPosition(record["lsn"], record["rows"], last_number)
    if "gtids" in record:
        return BinlogPosition(GtidState.parse(record["gtids"]), record["rows"], last_number)
    if "swept" in record:
        after, tally = _sort_key(record["looked_after"]), _stats(record["tally"])
        has_baseline = _BASELINE in record["tally"]["found"]
        return WatermarkPosition(
            after, record["swept"], record["feed"], tally, has_baseline=has_baseline
        )
    return SequencePosition(record["after"])


def _distances(ids: IdRanges) -> list[int]:
    """Delta-encode ranges as (distance, size) pairs, because small numbers take few bytes."""
    found, previous = [], 0
    for first, last in ids.ranges:
        found += [first - previous, last - first + 1]
        previous = last
    return found


def _ranges(distances: list[int]) -> IdRanges:
    found, previous = [], 0
    for distance, size in zip(distances[::2], distances[1::2], strict=True):
        found.append((previous + distance, previous + distance + size - 1))
        previous = found[-1][1]
    return IdRanges(tuple(found))


def _list(place: SortKey | None) -> list[int | str] | None:
    return None if place is None else list(place)


def _sort_key(items: list[int | str] | None) -> SortKey | None:
    return None if items is None else tuple(items)
