"""Reset projections together, accept their tables, and retire one. The stores must be open."""

from collections.abc import Sequence

from bridge.admin.identity import operator_name
from bridge.config import Config
from bridge.errors import ConfigError, OperatorError
from bridge.kafka.acl.required import projection_group_name
from bridge.kafka.consume.membership import GroupInspector
from bridge.kafka.factory import kafka_settings
from bridge.projections.rebuild_mark import events_left
from bridge.projections.repairs import Repairs, Restart
from bridge.projections.replays import replays_of_other
from bridge.projections.spec import NAME, ProjectionSpec
from bridge.projections.stores.lineage import Lineage
from bridge.projections.stores.sql import SqlStore
from bridge.projections.stores.sql_control import SqlControl
from bridge.projections.worker.store_checks import StoreChecks

__all__ = ["accept_tables", "require_retirable", "reset_together"]


async def reset_together(restarts: Sequence[Restart], config: Config, *, keep_rows: bool) -> None:
    """Reset projections in one transaction. Raises the errors of `Repairs.reset`."""
    (first, topics, starts), *others = restarts
    stores = [restart.projection.store for restart in restarts]
    places = {store.location if isinstance(store, SqlStore) else object() for store in stores}
    if len(places) > 1 or len({restart.projection.name for restart in restarts}) < len(restarts):
        raise ConfigError(
            "projections that are reset together need different names, and stores with one "
            "database and schema",
            "give their stores the same arguments, or reset them one by one",
        )
    for projection, _, partitions in restarts:
        name = projection_group_name(config.app, projection.name)
        checks = StoreChecks(projection, GroupInspector(kafka_settings(config), name).total_offsets)
        await checks.name_predecessor()
        await checks.note_lost_offsets([tp for tp in partitions if ":" not in tp[0]])
    await Repairs(first, operator_name()).reset(topics, starts, others, keep_rows=keep_rows)


async def accept_tables(projection: ProjectionSpec) -> None:
    """End each stop that is due to the state of a projection's tables."""
    control = _control(projection)
    await control.record.accept(projection.name)
    await control.lineage.note(projection.name, lost_offsets=0)


async def require_retirable(projection: ProjectionSpec, old: str) -> Lineage:
    """Return what retires `old` in a projection's store.

    Raises:
        OperatorError: a successor still needs to know what it has applied.
    """
    control = _control(projection)
    is_predecessor = old == projection.replaces
    if not NAME.fullmatch(old) or not (is_predecessor or await control.lineage.is_known(old)):
        raise OperatorError(
            f"the store of projection {projection.name} has no projection {old!r}",
            "give the name that is the first argument of its Projection",
            code="command-refused",
        )
    successors = {*await control.lineage.successors(old), *[projection.name] * is_predecessor}
    for successor in sorted(successors):
        if await _is_behind(control, successor, old):
            raise OperatorError(
                f"projection {successor} has yet to apply events that {old} has applied, and would "
                "not know them for replays",
                f"stop the workers of {old}, let {successor} catch up, and run this again",
                code="command-refused",
            )
    return control.lineage


async def _is_behind(control: SqlControl, successor: str, old: str) -> bool:
    rows = await control.offset_rows(old)
    own = await control.offset_rows(successor)
    if not own or events_left(own) is not None:
        return bool(rows)
    topics = {topic for topic, _ in own}
    return any(
        tp not in own or (own[tp].topic_id == topic_id and own[tp].next_offset < offset)
        for tp, (topic_id, offset) in replays_of_other(rows, own).reached.items()
        if tp[0] in topics
    )


def _control(projection: ProjectionSpec) -> SqlControl:
    if not isinstance(control := projection.store.control, SqlControl):
        raise ConfigError(f"projection {projection.name} keeps no state in a database")
    return control
