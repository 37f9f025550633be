"""Every committed event is published, parked, or reported as lost, after any sequence of steps.

`WALKS=300 pytest tests/integration/test_outbox_walks.py` runs more seeds; `FIRST` is the first one.
"""

import os

import pytest

from tests.integration.outbox_walk import Walk
from tests.integration.poller import PolledOutbox, url_of
from tests.tiers import slow

pytestmark = pytest.mark.timeout(600)

_FIRST = int(os.environ.get("FIRST") or 0)
_WALKS = int(os.environ.get("WALKS") or 0)
_SEEDS = range(_FIRST, _FIRST + _WALKS) if _WALKS else [2, *slow(0, 1, 3)]
_STEPS = 10


@pytest.mark.parametrize("seed", _SEEDS)
def test_no_event_is_lost_in_silence(request, tmp_path, kafka, app, seed):
    url = url_of(request, ("postgresql", "mariadb")[seed % 2])
    walk = Walk(PolledOutbox(tmp_path, url, kafka.bootstrap_servers, app), seed, log=seed % 4 < 2)
    try:
        walk.run(_STEPS)
    finally:
        print("\n".join(walk.trace))
