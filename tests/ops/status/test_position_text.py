"""The text of a backfill's position names the column that orders it."""

import pytest

from bridge.core.model.positions import BackfillPosition
from bridge.relay.position_text import position_text


@pytest.mark.parametrize(
    ("by_entity", "by_id", "order"),
    [(False, True, "by id"), (False, False, "by time"), (True, True, "by entity")],
)
def test_the_order_is_named(by_entity: bool, by_id: bool, order: str) -> None:
    text = position_text(BackfillPosition(by_entity), by_id=by_id)
    assert text == f"backfill {order}, at its beginning"
