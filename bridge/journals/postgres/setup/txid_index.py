"""Build the index of `install: columns` on a large, partitioned table that is in use."""

from collections.abc import Sequence

from psycopg import sql

from bridge.journals.postgres.db.table import COLUMNS_INDEX, Relation
from bridge.journals.postgres.setup.install_step import InstallStep, Names, on_member, transaction

__all__ = ["index_steps"]


def index_steps(names: Names, members: Sequence[Relation]) -> list[InstallStep]:
    """Return steps that block no writer: index each leaf concurrently, then attach the indexes."""
    if not members:
        index = sql.Identifier(COLUMNS_INDEX)
        return [
            InstallStep((names.install("columns_index", index_name=index),), transactional=False)
        ]
    steps: list[InstallStep] = []
    for leaf in (member for member in members if member.leaf and not member.attached):
        if leaf.invalid:
            drop = names.install(
                "drop_invalid_index", index=sql.Identifier(leaf.schema, leaf.index)
            )
            steps.append(InstallStep((drop,), transactional=False))
        build = on_member(names, "columns_index", leaf)
        steps.append(InstallStep((build,), transactional=False))
    attach = _attach(names, members)
    return [*steps, transaction(attach)] if attach else steps


def _attach(names: Names, members: Sequence[Relation]) -> list[str]:
    by_oid = {member.oid: member for member in members}
    pairs = [
        (member, by_oid[member.parent])
        for member in members
        if member.parent is not None and not member.attached
    ]
    return [
        names.install(
            "attach_index",
            index=sql.Identifier(member.schema, member.index),
            parent_index=sql.Identifier(parent.schema, parent.index),
        )
        for member, parent in pairs
    ]
