"""A projection's offsets, lag, owners and errors, for `bridge projection status`."""

import asyncio
from collections.abc import Iterator, Mapping
from typing import Any

from bridge.admin.text import age, columns, printable
from bridge.config import Config
from bridge.core.plurals import count_of
from bridge.core.projection.offsets import StoredOffset
from bridge.kafka.acl.required import projection_group_name
from bridge.kafka.consume.membership import GroupInspector
from bridge.kafka.factory import kafka_settings
from bridge.ops.projection.topics import SubscribedTopics
from bridge.projections.rebuild_mark import JOURNAL_PREFIX, events_left, unmarked
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.control import PartitionFailure
from bridge.projections.worker.ports import PartitionId

__all__ = ["error_line", "projection_status", "status_lines"]


async def projection_status(projection: ProjectionSpec, config: Config) -> dict[str, Any]:
    """Return the status as JSON with stable keys. The store must be open."""
    name, control = projection.name, projection.store.control
    # Read before the high watermarks, so that no offset is beyond them.
    stored = await projection.store.stored(name)
    failures = {failure.key[1:]: failure for failure in await control.failures(name)}
    waiting = await control.waiting(name)
    topics = await asyncio.to_thread(SubscribedTopics, projection, config)
    owners = await asyncio.to_thread(_owners, config, name)
    partitions: list[dict[str, Any]] = [
        {
            "topic": tp[0],
            "partition": tp[1],
            "offset": stored[tp].next_offset if tp in stored else None,
            "end": log.end,
            "lag": _lag(stored.get(tp), topics.ids[tp[0]], log.start, log.end),
            "owner": owners.get(tp),
            "last_error": _error_json(failures.get(tp), stored.get(tp)),
        }
        for tp, log in sorted(topics.logs.items())
    ]
    left = events_left(stored)
    errors = (
        _error_json(failure, stored.get(tp)) for tp, failure in failures.items() if _is_journal(tp)
    )
    blocking = next((error for error in errors if error and error["blocking"]), None)
    return {
        "projection": name,
        "tags": list(projection.tags),
        "lag": sum(partition["lag"] for partition in partitions) + (left or 0),
        "dead_letters": sum(entity.events for entity in waiting),
        "missing_topics": topics.missing,
        "partitions": partitions,
        "rebuild": None if left is None else {"events_left": left, "error": blocking},
    }


def status_lines(status: Mapping[str, Any], now_ms: int) -> Iterator[str]:
    """Format the result of `projection_status`."""
    yield "projection {projection}: lag {lag}, {dead_letters} dead letters".format_map(status)
    if rebuild := status["rebuild"]:
        events = count_of(rebuild["events_left"], "event")
        yield f"  incomplete: a rebuild from the journal has {events} left"
        yield "    workers wait for it; if `reset --from-journal` has ended, run it again"
        if rebuild["error"]:
            yield f"    {error_line(rebuild['error'], now_ms)}"
    for topic in status["missing_topics"]:
        yield f"  topic {topic} does not exist: no event has had its tag yet, or that is misspelled"
    if not status["partitions"]:
        return
    rows = [("partition", "offset", "lag", "owner")]
    for partition in status["partitions"]:
        name = "{topic}[{partition}]".format_map(partition)
        offset = "-" if partition["offset"] is None else partition["offset"]
        rows.append((name, offset, partition["lag"], partition["owner"] or "-"))
    heading, *lines = columns(rows, right=[1, 2])
    yield f"  {heading}"
    for line, partition in zip(lines, status["partitions"], strict=True):
        yield f"  {line}"
        if error := partition["last_error"]:
            yield f"    {error_line(error, now_ms)}"


def error_line(error: Mapping[str, Any], now_ms: int) -> str:
    """Format an error of `projection_status`."""
    how = "blocked by" if error["blocking"] else "last error at"
    when, event = age((now_ms - error["at_ms"]) / 1000), ""
    if error["persistence_id"] is not None:
        event = " (event {persistence_id!r}/{sequence_nr})".format_map(error)
    return printable(f"{how} offset {error['offset']}, {when} ago: {error['message']}{event}")


def _is_journal(tp: PartitionId) -> bool:
    return tp[0].startswith(JOURNAL_PREFIX)


def _lag(stored: StoredOffset | None, topic_id: str, start: int, end: int) -> int:
    is_valid = stored is not None and unmarked(stored.topic_id) == topic_id
    return max(0, end - (stored.next_offset if stored and is_valid else start))


def _owners(config: Config, name: str) -> dict[PartitionId, str]:
    """Return the client id of each partition's worker; none during a rebalance."""
    group = GroupInspector(kafka_settings(config), projection_group_name(config.app, name))
    return {tp: member.owner for member in group.members() or () for tp in member.partitions}


def _error_json(
    failure: PartitionFailure | None, stored: StoredOffset | None
) -> dict[str, Any] | None:
    if failure is None:
        return None
    event = failure.event
    return {
        "offset": failure.offset,
        "persistence_id": event and event.key.entity.decode(),
        "sequence_nr": event and event.sequence_nr,
        "message": failure.error,
        "at_ms": failure.at_ms,
        "blocking": stored is not None and failure.blocks(stored.next_offset),
    }
