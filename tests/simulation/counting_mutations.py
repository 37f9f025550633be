"""Deliberate faults in the id counter, and in the id-reuse detector."""

from contextlib import AbstractContextManager
from typing import Any
from unittest.mock import patch

from bridge.journals.generic.page_assembly import IdPage
from tests.simulation import generic_link as statements
from tests.simulation.cluster import CountingDatabase
from tests.simulation.generic_link import GenericLink
from tests.simulation.mutation import Mutation

__all__ = ["COUNTING_MUTATIONS"]

_MANY_WRITERS = {
    "faults": frozenset({"late_commit"}),
    "writers": 4,
    "entities": 5,
    "relays": 1,
    "shards": 0,
    "steps": 3_000,
}


def _highest_ids_read_last() -> AbstractContextManager[object]:
    def page(link: GenericLink, above: int, missing: Any, limits: Any, _: int) -> IdPage:
        lower = link.among(missing, limits)
        link.network.scheduler.sleep(50.0)  # others commit a cause, and its effect
        return link.above(above, limits).after(lower, limits)

    return patch.object(statements, "page_by_id", page)


def _counter_not_held() -> AbstractContextManager[object]:
    return patch.object(CountingDatabase, "gives_id", lambda *_: True)


COUNTING_MUTATIONS = (
    Mutation(
        "highest-ids-read-last",
        20,
        _highest_ids_read_last,
        world={**_MANY_WRITERS, "ordering": "generic"},
    ),
    Mutation(
        "counter-not-held-until-the-commit",
        20,
        _counter_not_held,
        world={**_MANY_WRITERS, "ordering": "counter"},
    ),
)
