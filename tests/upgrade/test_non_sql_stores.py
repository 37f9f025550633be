"""This release goes on from the cursors and heads of a store whose application deletes events."""

from functools import partial

import pytest

from tests.integration.store_stage import StoreStage
from tests.journals.mongodb.subject import ActorTsSubject
from tests.upgrade.releases import run_released

pytestmark = pytest.mark.timeout(1_000)  # the server may have to be installed first


@pytest.fixture
def mongodb_journal(mongodb, mongodb_url):
    subject = ActorTsSubject(mongodb, mongodb_url)
    yield subject
    subject.close()


@pytest.mark.stores
@pytest.mark.parametrize("released", ["1.0.0", "1.1.0"], indirect=True)
def test_only_the_events_that_were_deleted_unpublished_are_reported(
    released, mongodb_journal, kafka, app, tmp_path
):
    journal = mongodb_journal
    shop = StoreStage(journal, kafka, app, tmp_path, ordering="watermark")
    old = partial(run_released, released, shop.bridge)
    shop.write("wiped", 1, 3)
    journal.compact("wiped", 3)
    old("init")
    shop.write("p", 1, 2)
    old("relay", "--until-caught-up")

    shop.write("p", 3, 4)
    journal.compact("p", 4)
    shop.bridge.call("init")
    assert shop.drain().count('"event": "deleted_unpublished"') == 1

    shop.write("p", 5, 5)
    shop.write("wiped", 4, 4)
    shop.write("p", 6, 6)
    errors = [line for line in shop.drain().splitlines() if '"level": "error"' in line]
    assert all('"code": "loss-reported"' in line for line in errors)
    assert shop.published() == [("p", 1), ("p", 2), ("p", 5), ("p", 6), ("wiped", 4)]
