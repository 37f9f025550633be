"""Build read models from tag topics. A handler receives each event once, in order."""

from bridge.envelope.inbound import Event
from bridge.projections.handlers.dispatch import Dispatcher
from bridge.projections.projection import Projection
from bridge.projections.running import ProjectionHealth, Running
from bridge.projections.stores.base import OutageError
from bridge.projections.stores.memory import MemoryStore
from bridge.projections.stores.sql import SqlStore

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
