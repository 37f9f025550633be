"""Check that a MongoDB collection is prepared for the relay, and report risks."""

from collections.abc import Iterator
from typing import Any

from pymongo.database import Database

from bridge.journals.mongodb.collection import MongodbCollection
from bridge.journals.mongodb.indexes import is_indexed
from bridge.journals.ports.findings import Finding, Inspection, error, warning
from bridge.journals.shared.messages import compacted

__all__ = ["inspect", "layout_problem"]


def inspect(database: Database[dict[str, Any]], collection: MongodbCollection) -> Inspection:
    return Inspection(tuple(_findings(database, collection)))


def layout_problem(database: Database[dict[str, Any]], collection: MongodbCollection) -> str | None:
    """Return why a collection does not fit the layout; one that `init` creates may be absent."""
    event = database[collection.name].find_one()
    if event is None:
        if collection.layout == "bridge" or _exists(database, collection.name):
            return None
        return f"there is no collection {collection.name} in database {database.name}"
    try:
        collection.rows(event)
    except (AttributeError, KeyError, TypeError, ValueError) as e:
        return f"collection {collection.name} does not have layout {collection.layout}: {e!r}"
    return None


def _findings(
    database: Database[dict[str, Any]], collection: MongodbCollection
) -> Iterator[Finding]:
    problem = layout_problem(database, collection)
    if problem is not None:
        yield error(problem, "correct database, layout and table in the configuration")
        return
    events = database[collection.name]
    if not is_indexed(events, collection.entity_index):
        yield error(
            f"{collection.name} has no index by entity and number",
            "run `bridge init`; with layout actor-ts the application creates it",
        )
    elif not is_indexed(events, collection.time_index):
        yield warning(
            f"{collection.name} has no index by time: events are found by scanning every entity",
            "run `bridge init`",
        )
    if collection.layout == "actor-ts":
        if database[collection.metadata].find_one({"deletedTo": {"$gt": 0}}) is not None:
            yield compacted(collection.name, f"{collection.metadata} says so")
        yield warning(
            "an append of several events that fails for the application may have stored the first "
            "ones, which are published",
            "let the application read an entity again after a failed append",
        )


def _exists(database: Database[dict[str, Any]], name: str) -> bool:
    return name in database.list_collection_names()
