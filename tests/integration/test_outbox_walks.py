"""Every committed event is published once, parked, or reported, after any sequence of steps.

`WALKS=300` runs that many seeds, from the seed `FIRST`. `SEEDS=7,12` runs single ones.
"""

import os

import pytest

from tests.integration.outbox_walk.table import Variant, WalkedOutbox
from tests.integration.outbox_walk.walk import Walk
from tests.integration.poller import url_of
from tests.tiers import slow

pytestmark = pytest.mark.timeout(600)

_STEPS = 10
_EVERYDAY_SEEDS = (16, 7)
"""PostgreSQL's log with random ids, and MariaDB's trigger; both with a compacted topic."""


def _seeds():
    if listed := os.environ.get("SEEDS"):
        return [int(seed) for seed in listed.split(",")]
    if walks := os.environ.get("WALKS"):
        first = int(os.environ.get("FIRST") or 0)
        return range(first, first + int(walks))
    return [*_EVERYDAY_SEEDS, *slow(0, 1, 2, 3)]


@pytest.mark.parametrize("seed", _seeds(), ids=lambda seed: f"{seed}-{Variant.of(seed)}")
def test_no_event_is_lost_in_silence(request, tmp_path, kafka, app, seed):
    variant = Variant.of(seed)
    url = url_of(request, variant.database)
    walk = Walk(WalkedOutbox(tmp_path, url, kafka.bootstrap_servers, app, variant), seed)
    try:
        walk.run(_STEPS)
    finally:
        print("\n".join(walk.trace).replace(f"{app}-to-", ""))
