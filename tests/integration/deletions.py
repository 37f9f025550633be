"""Checks that the clean-up deletes or marks no row before its records are in their topics.

The end of a run cannot show that, because the log has the event even if its row is gone. So a
thread notes which rows are gone or marked, and then where the partitions end.
"""

import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from typing import Any, NamedTuple

import psycopg
import pymysql

from tests.hostile.cleaned import is_cleaned, waiting_rows
from tests.hostile.consumer import Ends, TopicReader
from tests.hostile.events import EventId, Record
from tests.integration.stage import Stage, event_ids
from tests.waiting import wait_until

__all__ = ["Sample", "deleted_early", "deletions_checked"]

_EMPTY_LIMIT_S = 180.0
_PERIOD_S = 0.5
_LAST_DELETED = f"""SELECT persistence_id, max(sequence_nr)
FROM (SELECT persistence_id, sequence_nr
      FROM (SELECT persistence_id, sequence_nr FROM events
            UNION ALL {waiting_rows("persistence_id, sequence_nr")}) AS both_tables
      GROUP BY persistence_id, sequence_nr HAVING count(*) = 1) AS deleted
GROUP BY persistence_id"""
_OUTAGES = (psycopg.Error, pymysql.Error, TimeoutError, AssertionError)


class Sample(NamedTuple):
    """The last deleted event of each entity. Its earlier events have lower offsets."""

    deleted: Mapping[str, int]
    ends: Ends


@contextmanager
def deletions_checked(stage: Stage) -> Iterator[None]:
    """Watch the table during the block, if it has a clean-up.

    End the block after the writers have stopped, and before the relays do.

    Raises:
        AssertionError: a row was deleted or marked too early, or one never is.
    """
    if not is_cleaned(stage.target):
        yield
        return
    samples, stopped = list[Sample](), threading.Event()
    thread = threading.Thread(target=_watch, args=(stage, samples, stopped), daemon=True)
    thread.start()
    try:
        yield
        empty, any_row = "the clean-up has left no row", f"{waiting_rows('1')} LIMIT 1"
        wait_until(lambda: not _query(stage, any_row), _EMPTY_LIMIT_S, empty)
        if stage.target.journal.get("mark_sent"):
            rows, events = (
                _query(stage, f"SELECT count(*) FROM {n}") for n in ("outbox", "events")
            )
            assert rows == events, "marked rows were deleted"
        enough = len(samples) + 2
        wait_until(lambda: len(samples) >= enough, _EMPTY_LIMIT_S, "a sample of the empty table")
    finally:
        stopped.set()
        thread.join()
    early = deleted_early(stage.records(), samples)
    assert not early, f"deleted before their records: {early[:5]}"


def _watch(stage: Stage, samples: list[Sample], stopped: threading.Event) -> None:
    reader = TopicReader(stage.servers, f"{stage.app}.")
    while not stopped.wait(_PERIOD_S):
        with suppress(*_OUTAGES):
            deleted = dict(_query(stage, _LAST_DELETED))
            if ends := reader.high_watermarks():
                samples.append(Sample(deleted, ends))


def _query(stage: Stage, statement: str) -> list[Any]:
    target: Any = stage.target
    with closing(target.connect(stage.url)) as connection:
        return list(connection.execute(statement))


def deleted_early(found: Iterable[Record], samples: Iterable[Sample]) -> list[str]:
    """Name the events that were deleted before all their records were written."""
    records = [record for record in found if "ce_id" in dict(record.headers)]
    places: dict[EventId, list[tuple[tuple[str, int], int]]] = {}
    for event, record in zip(event_ids(records), records, strict=True):
        places.setdefault(event, []).append(((record.topic, record.partition), record.offset))
    return [
        str(event)
        for sample in samples
        for event in map(EventId._make, sample.deleted.items())
        if event not in places
        or any(offset >= sample.ends.get(partition, 0) for partition, offset in places[event])
    ]
