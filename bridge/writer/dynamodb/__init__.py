"""`append` for DynamoDB, with the same arguments and errors as for SQL databases.

It cannot join a transaction of the application. Each append is its own atomic transaction.
"""

import uuid
from collections.abc import Callable, Sequence
from typing import Any

from botocore.exceptions import ClientError

from bridge import span_hooks
from bridge.clock import wall_clock_ms
from bridge.writer.aws_errors import APPEND_AGAIN, dynamodb_errors, error_code, require_client
from bridge.writer.dynamodb.items import Item, event_item, item_size
from bridge.writer.encoding import check_append, encode_events
from bridge.writer.errors import InvalidEventError, SequenceConflictError
from bridge.writer.events import Event

__all__ = ["EVENTS_MAX", "append"]

EVENTS_MAX = 99
"""Events per append: a transaction writes up to 100 items, including the entity's head item."""

_ITEM_BYTES_MAX = 400 * 1024
_APPEND_BYTES_MAX = 4 * 1024 * 1024
_LAST = "last_sequence_nr"


def append(
    target: Any,
    persistence_id: str | int | uuid.UUID,
    events: Sequence[Event],
    *,
    expected_sequence_nr: int | None,
    table: str = "bridge_events",
    now_ms: Callable[[], int] = wall_clock_ms,
) -> int:
    """Append events to one entity; see :func:`bridge.writer.append` for the common arguments.

    Args:
        target: `boto3.client("dynamodb")`.
        table: the journal's table.

    Returns:
        The entity's new last sequence number.

    Raises:
        InvalidEventError: as for SQL databases, and for more than `EVENTS_MAX` events, an event
            over 400 KB, or an append over 4 MB.
        SequenceConflictError: as for SQL databases.
        ConfigError: `target` is not such a client.
        UnavailableError: the outcome is unknown. Retry with the same `expected_sequence_nr`: if the
            events were stored, that raises a conflict.
        SetupError: the table is missing or not writable.
    """
    persistence_id = check_append(persistence_id, expected_sequence_nr, len(events))
    encoded = encode_events(persistence_id, events, now_ms)
    _check_count(persistence_id, len(encoded))
    require_client(target, "dynamodb")
    expected = expected_sequence_nr
    what = f"append to {persistence_id!r}"
    with span_hooks.append(persistence_id, encoded), dynamodb_errors(what, APPEND_AGAIN):
        if expected is None or not encoded:
            last = _last(target, table, persistence_id)
            expected = last if expected is None else expected
            if last != expected:
                raise SequenceConflictError(persistence_id, expected=expected, found=last)
        if encoded:
            numbered = enumerate(encoded, expected + 1)
            items = [event_item(persistence_id, number, event) for number, event in numbered]
            _check_sizes(persistence_id, items)
            _store(target, table, persistence_id, items, expected)
        return expected + len(encoded)


def _check_count(persistence_id: str, count: int) -> None:
    if count > EVENTS_MAX:
        raise InvalidEventError(
            f"append to {persistence_id!r}: {count} events, DynamoDB stores {EVENTS_MAX} at once",
            "append them in parts",
            field="events",
            index=None,
        )


def _check_sizes(persistence_id: str, items: Sequence[Item]) -> None:
    sizes = [item_size(item) for item in items]
    for index, size in enumerate(sizes):
        if size > _ITEM_BYTES_MAX:
            raise InvalidEventError(
                f"event {index} of append to {persistence_id!r}: {size} bytes with tags and "
                f"metadata, DynamoDB stores {_ITEM_BYTES_MAX}",
                "store large data elsewhere, and a reference to it in the event",
                field="payload",
                index=index,
            )
    if sum(sizes) > _APPEND_BYTES_MAX:
        raise InvalidEventError(
            f"append to {persistence_id!r}: {sum(sizes)} bytes, DynamoDB stores "
            f"{_APPEND_BYTES_MAX} at once",
            "append the events in parts",
            field="events",
            index=None,
        )


def _head_key(persistence_id: str) -> Item:
    return {"persistence_id": {"S": persistence_id}, "sequence_nr": {"N": "0"}}


def _last(client: Any, table: str, persistence_id: str) -> int:
    found = client.get_item(TableName=table, Key=_head_key(persistence_id), ConsistentRead=True)
    return _number(found.get("Item"))


def _number(head: Item | None) -> int:
    return int(head[_LAST]["N"]) if head else 0


def _store(
    client: Any, table: str, persistence_id: str, items: Sequence[Item], expected: int
) -> None:
    """Store events after the expected sequence number.

    Raises:
        SequenceConflictError: `expected` is not the last sequence number.
    """
    append_id = uuid.uuid4().hex
    values = {
        ":last": {"N": str(expected + len(items))},
        ":append": {"S": append_id},
        ":entity": {"S": persistence_id},
    }
    condition = f"attribute_not_exists({_LAST})"
    if expected:
        condition, values[":expected"] = f"{_LAST} = :expected", {"N": str(expected)}
    head = {
        "TableName": table,
        "Key": _head_key(persistence_id),
        "UpdateExpression": f"SET {_LAST} = :last, append_id = :append, head_of = :entity",
        "ConditionExpression": condition,
        "ExpressionAttributeValues": values,
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
    }
    puts = [{"Put": {"TableName": table, "Item": item}} for item in items]
    try:
        client.transact_write_items(TransactItems=[{"Update": head}, *puts])
    except ClientError as e:
        if error_code(e) != "TransactionCanceledException":
            raise
        reason = e.response.get("CancellationReasons", [{}])[0]
        current = reason.get("Item") or None
        if current is not None and current["append_id"]["S"] == append_id:
            return  # stored by an earlier attempt whose response was lost
        found = _number(current) if current else _last(client, table, persistence_id)
        if reason.get("Code") != "ConditionalCheckFailed" and found == expected:
            raise  # a concurrent append was aborted, or the table is throttled
        raise SequenceConflictError(persistence_id, expected=expected, found=found) from None
