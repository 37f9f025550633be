"""A relay keeps publishing while `status` and `check` run, so their first reads go stale."""

from collections.abc import Callable
from typing import Any

import pytest

from bridge.admin.context import JournalContext
from bridge.kafka.state.cursors import CommittedCursor
from tests.ops.shop import Shop

pytestmark = pytest.mark.parametrize("command", ["status", "check --connect"])


def _after_cursors_are_read(monkeypatch: pytest.MonkeyPatch, happens: Callable[[], None]) -> None:
    read = JournalContext.cursors

    def outrun(*arguments: Any) -> list[CommittedCursor]:
        monkeypatch.setattr(JournalContext, "cursors", read)
        found = read(*arguments)
        happens()
        return found

    monkeypatch.setattr(JournalContext, "cursors", outrun)


def test_the_first_records_are_no_sign_of_a_lost_cursor(
    shop: Shop, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    _after_cursors_are_read(monkeypatch, lambda: shop.publish(1))
    answer = shop.bridge(*command.split())
    assert answer.code == 0, str(answer)
    assert shop.status()["cursor"]["rows"] == 1


def test_new_witnesses_are_no_sign_of_a_restore(
    shop: Shop, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def two_more_relays() -> None:
        for nr in (2, 3):
            with shop.connect() as connection:
                shop.append(connection, "p", nr)
            shop.relay()

    shop.publish(1)
    _after_cursors_are_read(monkeypatch, two_more_relays)
    answer = shop.bridge(*command.split())
    assert answer.code == 0, str(answer)
    assert shop.status()["cursor"]["rows"] == 3
