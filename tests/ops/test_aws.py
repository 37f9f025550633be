"""Every command on journals in DynamoDB and in object storage."""

from contextlib import closing

import pytest

from tests.journals.dynamodb.subject import SUBJECTS
from tests.journals.s3.subject import S3Subject
from tests.journals.unordered import UnorderedSubject
from tests.ops.shop import Shop
from tests.services.dynamodb import DynamodbServer
from tests.services.s3 import S3Server

_PROMPT = {"eventual_consistency_delay_ms": 100, "hole_timeout_ms": 600_000, "sweep_percent": 100}


def _events_are_published_once_however_late(bare_shop: Shop, journal: UnorderedSubject) -> None:
    assert bare_shop.bridge("init", "--dry-run").code == 0
    assert bare_shop.bridge("init").code == 0
    journal.commit(*(("early", nr) for nr in range(1, 9)))
    journal.commit(("late", 1), ("late", 2))
    assert bare_shop.status()["lag"]["rows"] == 10
    checked = bare_shop.bridge("check", "--connect")
    assert checked.code == 0, checked
    bare_shop.relay()
    found = bare_shop.status()
    assert (found["lag"]["rows"], found["ordering"]) == (0, "watermark")
    assert bare_shop.differences() == {}
    journal.commit(("late", 4))  # number 3 is under way
    with bare_shop.waiting_relay():
        assert bare_shop.differences() == {"not_published_yet": 1}
    journal.commit(("late", 3))
    assert bare_shop.status()["lag"]["rows"] == 2
    bare_shop.relay()
    assert bare_shop.differences() == {}
    assert bare_shop.bridge("cursors", "reanchor", "--yes").code == 0
    bare_shop.relay()
    assert bare_shop.differences() == {}


@pytest.mark.parametrize("layout", ["bridge", pytest.param("actor-ts", marks=pytest.mark.slow)])
def test_a_table(bare_shop: Shop, dynamodb: DynamodbServer, layout: str) -> None:
    journal = SUBJECTS[layout](dynamodb)
    bare_shop.configure(journal={"url": journal.url, "layout": layout, "watermark": _PROMPT})
    _events_are_published_once_however_late(bare_shop, journal)
    journal.save_copy()
    journal.restore_copy()
    assert "recreated or restored" in bare_shop.status(code=6)["problems"][0]


@pytest.mark.slow
def test_a_bucket(bare_shop: Shop, object_storage: S3Server) -> None:
    with closing(S3Subject(object_storage, installed=False)) as journal:
        bare_shop.configure(journal={"url": journal.url, "layout": "bridge", "watermark": _PROMPT})
        _events_are_published_once_however_late(bare_shop, journal)
        journal.delete("state/")
        assert "witness" in bare_shop.status(code=6)["problems"][0]
        assert bare_shop.bridge("uninstall").code == 3
        assert bare_shop.bridge("uninstall", "--drop-events").code == 0
        assert journal.keys() == []
