"""Run a projection's handler in a Django test, on the test's own connection."""

from collections.abc import Iterable
from functools import partial
from typing import Any

from asgiref.sync import async_to_sync
from django.db.transaction import atomic

from bridge.django.atomic import call_atomically, finish_here
from bridge.django.databases import connection_of
from bridge.django.store import DjangoStore
from bridge.errors import ConfigError
from bridge.projections import Dispatcher, Event, Projection
from bridge.projections.handlers.signatures import is_async

__all__ = ["apply_events"]


def apply_events(projection: Projection, events: Iterable[Event]) -> None:
    """Deliver events once and in order, in one `atomic` block. No offset is stored.

    Raises:
        Exception: that of the handler. The changes of all these events are rolled back.
    """
    if not isinstance(projection.store, DjangoStore):
        raise ConfigError(
            f"projection {projection.name} has no DjangoStore",
            "test it with bridge.testing.ProjectionTester",
        )
    connection, function = connection_of(projection.store.using), projection.function
    arguments: Iterable[Any] = events if projection.batch_handler is None else [list(events)]
    with atomic(connection.alias):
        for argument in arguments:
            if projection.delivery == "exactly_once":
                call_atomically(connection, partial(function, argument))
            elif isinstance(function, Dispatcher):  # with a `tx` it stays on this thread
                finish_here(function(argument, connection))
            elif is_async(function):
                async_to_sync(function)(argument)
            else:
                finish_here(function(argument))
