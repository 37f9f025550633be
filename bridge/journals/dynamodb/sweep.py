"""List all entities of a table with their last sequence numbers, without reading all events."""

import json
from concurrent.futures import Executor
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from bridge.core.watermark.requests import EntitiesListed
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.logs import get_logger
from bridge.writer.aws_errors import THROTTLED, dynamodb_errors, error_code
from bridge.writer.dynamodb.items import HEADS_INDEX, Item

__all__ = ["AFTER_ALL", "EntityLister"]

_log = get_logger("bridge.journals.dynamodb")

_SEGMENTS = 4
"""Segments of the parallel scan. A sweep in progress keeps the number that it started with."""

_LISTED = 1_000
"""Items in one page; the remaining events of its last entity are skipped."""

_MAX_THROTTLES = 5
"""Limit for consecutive throttled responses, each of which boto3 retried for some ten seconds."""

AFTER_ALL = 2**63 - 1
"""No event has this sequence number."""


class _ScanPosition(NamedTuple):
    """The progress of one scan segment; `after` is its last entity, and empty at the start."""

    segment: int
    segments: int
    after: str


class _Listed(NamedTuple):
    """Entities with their last sequence numbers, and the next page's position, if any."""

    entities: list[tuple[str, int]]
    next: _ScanPosition | None


class EntityLister:
    """Lists entities with a parallel scan.

    A throttled segment lists nothing and keeps its position; a slower sweep then pauses longer.
    """

    def __init__(self, client: Any, table: DynamodbTable, threads: Executor) -> None:
        self._client = client
        self._table = table
        self._threads = threads
        self._throttles = 0

    def list(self, after: str) -> EntitiesListed:
        """Return the next entities.

        Args:
            after: the end of the previous response; empty at the start.

        Raises:
            UnavailableError: all segments were throttled several times in a row.
        """
        positions = [_ScanPosition(segment, _SEGMENTS, "") for segment in range(_SEGMENTS)]
        if after:
            positions = [_ScanPosition(*position) for position in json.loads(after)]
        with dynamodb_errors("listing entities"):
            found = list(self._threads.map(self._page, positions))
            throttles = [page for page in found if isinstance(page, ClientError)]
            self._throttles = self._throttles + 1 if len(throttles) == len(found) else 0
            if self._throttles > _MAX_THROTTLES:
                raise throttles[0]
        if throttles:
            _log.warning("sweep_throttled", table=self._table.name, parts=len(throttles))
        pages = [
            _Listed([], position) if isinstance(page, ClientError) else page
            for position, page in zip(positions, found, strict=True)
        ]
        left = [page.next for page in pages if page.next is not None]
        entities = [entity for page in pages for entity in page.entities]
        return EntitiesListed(entities, json.dumps(left, ensure_ascii=False) if left else "")

    def _page(self, position: _ScanPosition) -> _Listed | ClientError:
        """Return a segment's next page, or its throttling error."""
        read = _by_index if self._table.layout == "bridge" else _by_table
        try:
            return read(self._client, self._table, position)
        except ClientError as e:
            if error_code(e) not in THROTTLED:
                raise
            return e


def _by_index(client: Any, table: DynamodbTable, position: _ScanPosition) -> _Listed:
    """Scan the index that has one item for each entity."""
    request = {**_request(table, position), "IndexName": HEADS_INDEX}
    if position.after:
        key = {"head_of": {"S": position.after}, **table.key_of(position.after, 0)}
        request["ExclusiveStartKey"] = key
    page = client.scan(**request)
    found = [(item["head_of"]["S"], int(item["last_sequence_nr"]["N"])) for item in page["Items"]]
    if "LastEvaluatedKey" not in page:
        return _Listed(found, None)
    return _Listed(found, position._replace(after=page["LastEvaluatedKey"]["head_of"]["S"]))


def _by_table(client: Any, table: DynamodbTable, position: _ScanPosition) -> _Listed:
    """Scan the events themselves, skipping the rest of an entity that has many."""
    request = {
        **_request(table, position),
        "ConsistentRead": True,
        "ProjectionExpression": "#entity, #number, deletedTo",
        "ExpressionAttributeNames": {"#entity": table.entity, "#number": table.number},
    }
    if position.after:
        request["ExclusiveStartKey"] = table.key_of(position.after, AFTER_ALL)
    page = client.scan(**request)
    # items come in ascending order, so the last one wins
    last = {table.key(item)[0]: table.last_number(item) for item in page["Items"]}
    if "LastEvaluatedKey" not in page:
        return _Listed(list(last.items()), None)
    entity, _ = table.key(page["LastEvaluatedKey"])
    last[entity] = _last_number(client, table, entity)
    return _Listed(list(last.items()), position._replace(after=entity))


def _request(table: DynamodbTable, position: _ScanPosition) -> dict[str, Any]:
    return {
        "TableName": table.name,
        "Limit": _LISTED,
        "Segment": position.segment,
        "TotalSegments": position.segments,
    }


def _last_number(client: Any, table: DynamodbTable, persistence_id: str) -> int:
    request = {
        "TableName": table.name,
        "ConsistentRead": True,
        "Limit": 1,
        "ScanIndexForward": False,
        "KeyConditionExpression": "#entity = :entity",
        "ProjectionExpression": "#entity, #number, deletedTo",
        "ExpressionAttributeNames": {"#entity": table.entity, "#number": table.number},
        "ExpressionAttributeValues": {":entity": {"S": persistence_id}},
    }
    found: list[Item] = client.query(**request)["Items"]
    return table.last_number(found[0]) if found else 0
