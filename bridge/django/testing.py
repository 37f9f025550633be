"""Run projections in a Django test, on the test's own connection."""

import operator
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from types import MappingProxyType
from typing import Any
from unittest.mock import patch

from asgiref.sync import async_to_sync, sync_to_async
from django.apps import apps
from django.core.signals import request_started
from django.db import DEFAULT_DB_ALIAS, connections
from django.db.transaction import atomic

from bridge.django.atomic import call_atomically
from bridge.django.databases import connection_of
from bridge.django.routing import journal_alias
from bridge.django.store import DjangoStore
from bridge.errors import ConfigError
from bridge.projections import Event, Projection
from bridge.projections.handlers.calling import finish
from bridge.projections.handlers.threads import thread_override
from bridge.projections.waiting import WAIT_IN_ATOMIC
from bridge.records.json_null import is_json_null
from bridge.testing.tester import TOPIC

__all__ = ["apply_events", "run_inline"]


def apply_events(projection: Projection, events: Iterable[Event]) -> None:
    """Deliver events once and in order, in one `atomic` block. No offset is stored.

    Raises:
        Exception: that of the handler. The changes of all these events are rolled back.
    """
    connection, function = connection_of(_alias_of(projection)), projection.function
    arguments: Iterable[Any] = events if projection.batch_handler is None else [list(events)]
    with atomic(connection.alias):
        for argument in arguments:
            if projection.delivery == "exactly_once":
                call_atomically(connection, partial(function, argument))
            elif (result := function(argument)) is not None:
                async_to_sync(_finish_in_test)(result)


async def _finish_in_test(result: object) -> None:
    """Await a handler's result. A `Dispatcher` calls its plain functions on the test's thread."""
    token = thread_override.set(sync_to_async(operator.call))
    try:
        await finish(result)
    finally:
        thread_override.reset(token)


@contextmanager
def run_inline(*projections: Projection) -> Iterator[None]:
    """Apply the journal's new events before each request, and in `wait_for` and `wait_for_sync`.

    A wait raises the handler's exception, or at once the `TimeoutError` that it would end in.

    Raises:
        ConfigError: a projection has no `DjangoStore`.
    """
    runner = _InlineRunner(projections)
    real_sync, real_async = Projection.wait_for_sync, Projection.wait_for

    def wait_for_sync(projection: Projection, *arguments: Any, **options: Any) -> None:
        (runner.wait if projection in projections else real_sync)(projection, *arguments, **options)

    async def wait_for(projection: Projection, *arguments: Any, **options: Any) -> None:
        wait: Any = sync_to_async(runner.wait) if projection in projections else real_async
        await wait(projection, *arguments, **options)

    with ExitStack() as stack:
        stack.enter_context(
            patch.multiple(Projection, wait_for=wait_for, wait_for_sync=wait_for_sync)
        )
        request_started.connect(runner.catch_up)
        stack.callback(request_started.disconnect, runner.catch_up)
        yield


class _InlineRunner:
    """Stands in for relay and workers. Its progress is in heads, which end with the test's data."""

    def __init__(self, projections: Sequence[Projection]) -> None:
        self._projections = [(projection, _alias_of(projection)) for projection in projections]
        # The router of django-tenants denies shared tables while a tenant is active.
        self._journal = journal_alias() if len(connections.settings) > 1 else DEFAULT_DB_ALIAS
        self._test_blocks = self._open_blocks()
        self._is_applying = False

    def wait(
        self, projection: Projection, persistence_id: Any, sequence_nr: int, *_: Any, **__: Any
    ) -> None:
        is_uncommitted = self._open_blocks() > self._test_blocks
        if not is_uncommitted:
            self.catch_up()
        if _heads(projection).get(str(persistence_id), 0) < sequence_nr:
            if not self._has_event(projection, str(persistence_id), sequence_nr):
                why = "no such event has one of its tags"
            elif self._is_applying:
                why = "a handler waits for it, so list it first in run_inline(…)"
            else:
                why = WAIT_IN_ATOMIC
            raise TimeoutError(
                f"projection {projection.name} has not applied event "
                f"{str(persistence_id)!r}/{sequence_nr}: {why}"
            )

    def catch_up(self, **_: object) -> None:
        if self._is_applying:  # a handler waits for another projection
            return
        self._is_applying = True
        try:
            while sum(self._apply_new(*projection) for projection in self._projections):
                pass  # handlers may have appended events
        finally:
            self._is_applying = False

    def _apply_new(self, projection: Projection, alias: str) -> int:
        heads = _heads(projection)
        events = [
            _event_of(row, offset)
            for offset, row in enumerate(_rows("Journal", self._journal).order_by("pk"))
            if set(row.tags) & set(projection.tags)
            and row.sequence_nr > heads.get(row.persistence_id, 0)
        ]
        if events:
            with atomic(alias):
                apply_events(projection, events)
                for event in events:
                    _rows("ProjectionHead", alias).model(
                        pk=(projection.name, TOPIC, event.source, event.persistence_id.encode()),
                        sequence_nr=event.sequence_nr,
                        partition=0,
                        seen_offset=event.offset,
                    ).save(using=alias)
        return len(events)

    def _has_event(self, projection: Projection, persistence_id: str, sequence_nr: int) -> bool:
        rows = _rows("Journal", self._journal)
        rows = rows.filter(persistence_id=persistence_id, sequence_nr__gte=sequence_nr)
        return any(set(row.tags) & set(projection.tags) for row in rows)

    def _open_blocks(self) -> int:
        """Leave out those of a `TestCase`, which may open after `run_inline` has begun."""
        return sum(not block._from_testcase for block in connection_of(self._journal).atomic_blocks)


def _alias_of(projection: Projection) -> str:
    if not isinstance(projection.store, DjangoStore):
        raise ConfigError(
            f"projection {projection.name} has no DjangoStore",
            "test it with bridge.testing.ProjectionTester",
        )
    return projection.store.using


def _rows(model: str, alias: str) -> Any:
    """Look a model up by name, because this module may be imported before Django is set up."""
    return apps.get_model("bridge", model).objects.using(alias)


def _heads(projection: Projection) -> dict[str, int]:
    """Return each entity's last applied sequence number, also from the heads of a fixture."""
    heads = _rows("ProjectionHead", _alias_of(projection)).filter(projection=projection.name)
    return {head.entity.decode(): head.sequence_nr for head in heads.order_by("sequence_nr")}


def _event_of(row: Any, offset: int) -> Event:
    return Event(
        persistence_id=row.persistence_id,
        sequence_nr=row.sequence_nr,
        payload=row.payload,
        type=row.event_type,
        content_type=row.content_type,
        tags=tuple(row.tags),
        timestamp_ms=row.timestamp_ms,
        metadata=MappingProxyType(row.metadata),
        journal="events",
        source="/test/events",
        late=False,
        topic=TOPIC,
        partition=0,
        offset=offset,
        deleted=is_json_null(bytes(row.payload), row.content_type),
    )
