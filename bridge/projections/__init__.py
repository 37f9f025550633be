"""Build read models from tag topics. A handler receives each event once, in order."""

from bridge.projections.handlers.dispatch import Dispatcher
from bridge.projections.projection import Projection
from bridge.projections.running import ProjectionHealth, Running
from bridge.projections.stores.base import OutageError
from bridge.projections.stores.memory import MemoryStore
from bridge.projections.stores.sql import SqlStore
from bridge.records.inbound import Event

__all__ = [
    "Dispatcher",
    "Event",
    "MemoryStore",
    "OutageError",
    "Projection",
    "ProjectionHealth",
    "Running",
    "SqlStore",
]
