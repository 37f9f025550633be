"""Reads a collection's change stream. Implements `watermark.store.ChangeFeed`."""

from collections.abc import Callable
from typing import Any

from bson import Timestamp
from pymongo import change_stream
from pymongo.errors import NetworkTimeout, OperationFailure

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.requests import FeedLost, FeedRead
from bridge.errors import UnavailableError
from bridge.journals.mongodb.client import Documents, mongodb_errors
from bridge.journals.mongodb.collection import MongodbCollection
from bridge.journals.mongodb.event_reader import events_of

__all__ = ["ChangeStream", "has_change_streams", "majority_commit_point"]

_Stream = change_stream.ChangeStream[dict[str, Any]]

_PIPELINE: list[dict[str, Any]] = [
    {"$match": {"operationType": {"$in": ["insert", "invalidate"]}}},
    {"$project": {"operationType": 1, "clusterTime": 1, "fullDocument": 1}},
]

_NOT_OFFERED = {
    115,  # CommandNotSupported
    238,  # NotImplemented: FerretDB
    40324,  # the pipeline stage is unknown
    40573,  # a standalone server
}
_LOST = {
    136,  # CappedPositionLost: the oplog has overtaken an open stream
    260,  # InvalidResumeToken
    280,  # ChangeStreamFatalError
    286,  # ChangeStreamHistoryLost
    10334,  # BSONObjectTooLarge: the document fits into 16 MB, its change event does not
}
"""Errors that repeat for the same resume token, so retrying cannot help."""

_MAX_TIMEOUTS = 3
"""Consecutive time-outs, each on a new connection, after which the resume token counts as lost. The
server responds only after scanning its oplog up to the next event. For an old token, that scan may
always outlast the time-out.
"""

_MAX_START_AGE_S = 86_400
"""A stream does not start at an older `bridge init`, for the same reason."""


class ChangeStream:
    """Returns majority-committed inserts. Positions are resume tokens.

    Args:
        documents: returns the collection on the current connection.
        require_same: raises if the collection is no longer the one the cursor belongs to.
        at_init: returns the oplog time that `bridge init` has noted for this collection, if any.
    """

    def __init__(
        self,
        documents: Callable[[], Documents],
        collection: MongodbCollection,
        require_same: Callable[[], None],
        at_init: Callable[[], Timestamp | None] = lambda: None,
    ) -> None:
        self._at_init = at_init
        self._was_lost = False
        self._documents = documents
        self._collection = collection
        self._require_same = require_same
        self._stream: _Stream | None = None
        self._timeouts = 0

    def end(self) -> str:
        """Return the token of `bridge init` while the oplog has it, and otherwise the current one.

        The earlier start keeps the events that are deleted before a new relay follows the stream.
        """
        with mongodb_errors("opening a change stream"):
            # By default the stream would start after writes that are not yet majority-committed.
            # Neither the stream nor a scan would then see them.
            now = majority_commit_point(self._documents())
            at_init = None if self._was_lost else self._at_init()
            start = now
            if at_init is not None and 0 <= now.time - at_init.time < _MAX_START_AGE_S:
                start = min(at_init, now) if self._reaches(at_init) else now
            with self._watch_after(start) as stream:
                return _token(stream)

    def _reaches(self, time: Timestamp) -> bool:
        """Return whether the oplog reaches back to a time."""
        try:
            with self._watch_after(time) as stream:
                stream.try_next()
        except OperationFailure as e:
            if e.code not in _LOST:
                raise
            return False
        except NetworkTimeout:
            return False
        return True

    def _watch_after(self, time: Timestamp) -> _Stream:
        start = Timestamp(time.time, time.inc + 1)
        return self._documents().watch(
            _PIPELINE, start_at_operation_time=start, batch_size=0, max_await_time_ms=1
        )

    def read(self, after: str, limits: PageLimits) -> FeedRead | FeedLost:
        with mongodb_errors("following the change stream"):
            try:
                result = self._read(self._resume_after(after), limits)
            except OperationFailure as e:
                if e.code not in _LOST:
                    raise
                result = FeedLost(f"{(e.details or {}).get('codeName')} ({e.code})")
            except NetworkTimeout:
                self._timeouts += 1
                if self._timeouts < _MAX_TIMEOUTS:
                    raise
                result = FeedLost(f"no response within socketTimeoutMS, {_MAX_TIMEOUTS} times")
        self._timeouts = 0
        if isinstance(result, FeedLost):
            self._was_lost = True
            self.close()
            self._require_same()
        return result

    def close(self) -> None:
        """Close the stream. The next read opens a new one."""
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.close()

    def _resume_after(self, token: str) -> _Stream:
        if self._stream is None or _token(self._stream) != token:
            self.close()
            watch = self._documents().watch
            self._stream = watch(_PIPELINE, resume_after={"_data": token}, max_await_time_ms=1)
        return self._stream

    def _read(self, stream: _Stream, limits: PageLimits) -> FeedRead | FeedLost:
        rows: list[JournalRow] = []
        size, until = 0, None
        while (change := stream.try_next()) is not None:
            if change["operationType"] == "invalidate":
                return FeedLost("invalidated: the collection was dropped or renamed")
            events = events_of(self._collection, change["fullDocument"]) or []
            rows += events
            for row in events:
                size += len(row.payload or b"")
            # This bounds the read under constant writes.
            until = until or majority_commit_point(self._documents())
            drained = change["clusterTime"] > until
            if drained or len(rows) >= limits.max_rows or size >= limits.max_bytes:
                return FeedRead(rows, _token(stream), drained)
        return FeedRead(rows, _token(stream), drained=True)


def majority_commit_point(documents: Documents) -> Timestamp:
    """Return the oplog time up to which a read sees every write."""
    with documents.database.client.start_session() as session:
        documents.find_one({"_id": 0}, {"_id": 1}, session=session)
        if session.operation_time is None:
            raise _incomplete("operation time")
        return session.operation_time


def has_change_streams(documents: Documents) -> bool:
    """Check whether the server supports change streams."""
    with mongodb_errors("opening a change stream"):
        try:
            documents.watch(_PIPELINE).close()
        except OperationFailure as e:
            if e.code not in _NOT_OFFERED:
                raise
            return False
    return True


def _token(stream: _Stream) -> str:
    """Return the post-batch resume token, which advances even while the collection is idle."""
    token = (stream.resume_token or {}).get("_data")
    if not isinstance(token, str):
        raise _incomplete("resume token")
    return token


def _incomplete(what: str) -> UnavailableError:
    return UnavailableError(
        f"MongoDB: the server supports change streams, but returned no {what}",
        "if it is only MongoDB-compatible, set `ordering: watermark`",
        code="database-unavailable",
    )
