"""Keep a projection from running with other tags than those that its offsets belong to."""

from bridge.errors import OperatorError
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.control import TagTopics, control_of, require_control

__all__ = ["require_same_tags"]


async def require_same_tags(projection: ProjectionSpec, topics: TagTopics) -> None:
    """Store a new projection's tags, or compare them with the stored ones.

    Raises:
        OperatorError: they differ. Events could then come from other topics than before.
        SetupError: the projection needs dead letters, and its store cannot keep them.
    """
    if projection.on_error == "dead_letter":
        require_control(projection.store, "on_error='dead_letter'")
    if (control := control_of(projection.store)) is None:
        return
    stored = await control.register(projection.name, topics)
    if stored.keys() != topics.keys():
        raise OperatorError(
            f"projection {projection.name} has offsets for the tags {sorted(stored)}, not "
            f"{sorted(topics)}: events could be applied twice or not at all",
            "restore the list, rebuild the read model with `bridge projection reset`, or give the "
            "projection a new name and new tables",
            code="projection-tags",
        )
