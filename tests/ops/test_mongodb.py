"""Every command on a journal in MongoDB, with events that appear late."""

import pytest

from tests.journals.mongodb.subject import SUBJECTS
from tests.ops.shop import Shop
from tests.services.mongodb import MongodbServer

pytestmark = pytest.mark.timeout(1_800)  # the server may have to be installed first

_PROMPT = {"eventual_consistency_delay_ms": 100, "hole_timeout_ms": 600_000, "sweep_percent": 100}


@pytest.mark.parametrize(("layout", "ordering"), [("bridge", "auto"), ("actor-ts", "watermark")])
def test_events_are_published_once_however_late_they_appear(
    bare_shop: Shop, mongodb: MongodbServer, mongodb_url: str, layout: str, ordering: str
) -> None:
    settings = {"url": mongodb_url, "layout": layout, "ordering": ordering, "watermark": _PROMPT}
    bare_shop.configure(journal=settings)
    journal = SUBJECTS[layout](mongodb, mongodb_url)
    assert bare_shop.bridge("uninstall").code == 0
    journal.commit(*(("early", nr) for nr in range(1, 9)), ("late", 1))
    assert "createIndex" in bare_shop.bridge("init", "--dry-run").out
    assert bare_shop.bridge("init").code == 0
    assert bare_shop.status()["lag"]["rows"] == 9
    checked = bare_shop.bridge("check", "--connect")
    assert checked.code == 0, checked
    bare_shop.relay()
    journal.commit(("late", 3))  # number 2 is under way
    with bare_shop.waiting_relay():
        assert bare_shop.differences() == {"not_published_yet": 1}
    journal.commit(("late", 2))
    bare_shop.relay()
    assert bare_shop.differences() == {}
    found = bare_shop.status()
    fed, found_by = ordering == "auto", found["discovery"]["found_by"]
    assert (found["lag"]["rows"], found["ordering"]) == (0, "change_stream" if fed else ordering)
    assert (sum(found_by.values()), found_by["feed"]) == (11, fed)
    assert "found by index 9, " in " ".join(bare_shop.bridge("status").out.split())
    assert bare_shop.bridge("cursors", "reanchor", "--yes").code == 0
    bare_shop.relay()
    assert bare_shop.differences() == {}
    journal.database["bridge_state"].delete_many({})
    assert "witness" in bare_shop.status(code=6)["problems"][0]
