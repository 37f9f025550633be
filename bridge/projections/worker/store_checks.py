"""The checks that need both a worker's projection and its `SqlStore`."""

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress

from bridge.errors import OperatorError
from bridge.projections.handlers.dispatch import functions_of
from bridge.projections.hints import command
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import BusyError
from bridge.projections.stores.handler_code import HandlerCode, running_handler
from bridge.projections.stores.sql_control import SqlControl
from bridge.projections.worker.ports import PartitionId

__all__ = ["StoreChecks"]


class StoreChecks:
    """Does nothing for other stores, whose offsets cannot be parted from their rows.

    Args:
        group_offsets: returns the sum of the offsets of the projection's consumer group; blocks.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        group_offsets: Callable[[Collection[PartitionId]], int] = lambda _: 0,
    ) -> None:
        self._projection = projection
        self._name = projection.name
        self._group_offsets = group_offsets
        self._code = HandlerCode.of(functions_of(projection.function))

    async def start(self) -> None:
        """Call this in the task that applies events. Raises OperatorError."""
        if (control := self._control) is None:
            return
        running_handler.set(self._code)
        await control.record.check(self._name)
        await control.record.require_same_handler(self._name, self._code)
        await self.name_predecessor()

    async def name_predecessor(self) -> None:
        """Store whom the projection replaces. Raises OperatorError if that one is unknown."""
        if (control := self._control) is None:
            return
        replaces = self._projection.replaces
        if replaces is not None and not await control.lineage.is_known(replaces):
            raise OperatorError(
                f"projection {self._name} replaces {replaces}, which has never run in its "
                "database, so it cannot tell which events that one has applied",
                "correct the name, or give both the same database and schema. If it has applied "
                f"none, run {command('retire', self._name, replaces)}",
                code="projection-offsets",
            )
        await control.lineage.note(self._name, replaces=replaces)

    async def note_lost_offsets(self, partitions: Collection[PartitionId]) -> None:
        """Before the first offsets are stored, ask the consumer group whether there were any.

        Once all of the store's tables are dropped, nothing else tells this projection's rows from
        those of the application.
        """
        control = self._control
        is_exact = self._projection.delivery == "exactly_once"
        if control and is_exact and await control.lineage.may_have_lost_offsets(self._name):
            total = await asyncio.to_thread(self._group_offsets, partitions)
            await control.lineage.note_lost_offsets(self._name, total)

    async def poll(self) -> None:
        """Look at the tables while no batch does. Raises OperatorError."""
        if (control := self._control) is not None:
            with suppress(BusyError):  # a migration or a reset has locked one
                await control.record.check(self._name)

    @property
    def _control(self) -> SqlControl | None:
        control = self._projection.store.control
        return control if isinstance(control, SqlControl) else None
