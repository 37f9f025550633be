"""All entities of a table, with the numbers of their last events, without reading all events."""

import json
from concurrent.futures import Executor
from typing import Any, NamedTuple

import structlog
from botocore.exceptions import ClientError

from bridge.core.watermark.requests import EntitiesListed
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.writer.aws_errors import THROTTLED, dynamodb_errors, error_code
from bridge.writer.dynamodb_items import HEADS_INDEX, Item

__all__ = ["EntityLister"]

_log = structlog.get_logger("bridge.journals.dynamodb")

_SEGMENTS = 4
"""Parts of a table that are looked through side by side. A sweep under way may have others."""

_LISTED = 1_000
"""Items of one page: of an entity with more events the others are left out."""

_REFUSALS_MAX = 5
"""Throttled answers in a row, each of them tried for some ten seconds."""

_BEHIND_ALL = 2**63 - 1
"""No event has this number."""


class _Place(NamedTuple):
    """How far a part of the table was looked through.

    Attributes:
        after: the last entity; empty at the beginning.
    """

    segment: int
    segments: int
    after: str


class _Listed(NamedTuple):
    """Entities with their last numbers, and where the next ones begin; None: there are none."""

    entities: list[tuple[str, int]]
    next: _Place | None


class EntityLister:
    """Lists entities, several parts of the table side by side.

    A throttled part lists nothing and stays where it is: a sweep that takes longer pauses longer.

    Args:
        threads: for requests side by side.
    """

    def __init__(self, client: Any, table: DynamodbTable, threads: Executor) -> None:
        self._client = client
        self._table = table
        self._threads = threads
        self._refusals = 0

    def list(self, after: str) -> EntitiesListed:
        """The next entities.

        Args:
            after: the place at which the answer before ended; empty at the beginning.

        Raises:
            UnavailableError: everything was throttled several times in a row.
        """
        places = [_Place(segment, _SEGMENTS, "") for segment in range(_SEGMENTS)]
        if after:
            places = [_Place(*place) for place in json.loads(after)]
        with dynamodb_errors("listing entities"):
            found = list(self._threads.map(self._page, places))
            refusals = [one for one in found if isinstance(one, ClientError)]
            self._refusals = self._refusals + 1 if len(refusals) == len(found) else 0
            if self._refusals > _REFUSALS_MAX:
                raise refusals[0]
        if refusals:
            _log.warning("sweep_throttled", table=self._table.name, parts=len(refusals))
        pages = [
            _Listed([], place) if isinstance(page, ClientError) else page
            for place, page in zip(places, found, strict=True)
        ]
        left = [page.next for page in pages if page.next is not None]
        entities = [entity for page in pages for entity in page.entities]
        return EntitiesListed(entities, json.dumps(left, ensure_ascii=False) if left else "")

    def _page(self, place: _Place) -> _Listed | ClientError:
        """The next page of a part, or why it was throttled."""
        read = _by_index if self._table.layout == "bridge" else _by_table
        try:
            return read(self._client, self._table, place)
        except ClientError as e:
            if error_code(e) not in THROTTLED:
                raise
            return e


def _by_index(client: Any, table: DynamodbTable, place: _Place) -> _Listed:
    """From the index that has one item for each entity."""
    request = {**_request(table, place), "IndexName": HEADS_INDEX}
    if place.after:
        key = {"head_of": {"S": place.after}, **table.key_of(place.after, 0)}
        request["ExclusiveStartKey"] = key
    page = client.scan(**request)
    found = [(item["head_of"]["S"], int(item["last_sequence_nr"]["N"])) for item in page["Items"]]
    if "LastEvaluatedKey" not in page:
        return _Listed(found, None)
    return _Listed(found, place._replace(after=page["LastEvaluatedKey"]["head_of"]["S"]))


def _by_table(client: Any, table: DynamodbTable, place: _Place) -> _Listed:
    """From the events themselves: a scan that leaps over the rest of an entity with many."""
    request = {
        **_request(table, place),
        "ConsistentRead": True,
        "ProjectionExpression": "#entity, #number",
        "ExpressionAttributeNames": {"#entity": table.entity, "#number": table.number},
    }
    if place.after:
        request["ExclusiveStartKey"] = table.key_of(place.after, _BEHIND_ALL)
    page = client.scan(**request)
    last = dict(table.key(item) for item in page["Items"])  # by rising numbers
    if "LastEvaluatedKey" not in page:
        return _Listed(list(last.items()), None)
    entity, _ = table.key(page["LastEvaluatedKey"])
    last[entity] = _last_number(client, table, entity)
    return _Listed(list(last.items()), place._replace(after=entity))


def _request(table: DynamodbTable, place: _Place) -> dict[str, Any]:
    return {
        "TableName": table.name,
        "Limit": _LISTED,
        "Segment": place.segment,
        "TotalSegments": place.segments,
    }


def _last_number(client: Any, table: DynamodbTable, persistence_id: str) -> int:
    request = {
        "TableName": table.name,
        "ConsistentRead": True,
        "Limit": 1,
        "ScanIndexForward": False,
        "KeyConditionExpression": "#entity = :entity",
        "ProjectionExpression": "#entity, #number",
        "ExpressionAttributeNames": {"#entity": table.entity, "#number": table.number},
        "ExpressionAttributeValues": {":entity": {"S": persistence_id}},
    }
    found: list[Item] = client.query(**request)["Items"]
    return table.key(found[0])[1] if found else 0
