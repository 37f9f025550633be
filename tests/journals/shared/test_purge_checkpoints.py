"""An outbox reader's purge checkpoint, and when it advances."""

import pytest

from bridge.core.model.parking import ParkedEntity
from bridge.journals.ports.outbox import PurgeCheckpoint
from bridge.journals.trigger.purge import released_positions

HOUR_MS = 3_600_000


def test_a_checkpoint_round_trips() -> None:
    checkpoint = PurgeCheckpoint("life", "here", "5:9:7", (("ä\ud800", 1, 3),), "9:9:", 17)
    assert PurgeCheckpoint.parse(checkpoint.text) == checkpoint


def test_without_retention_it_advances_at_once_and_lists_parked_events() -> None:
    parked = [ParkedEntity("b", ((2, 2), (5, 9)), 2, "large", 0)]
    assert PurgeCheckpoint("life", "here").advanced("3", parked, 0, 0) == PurgeCheckpoint(
        "life", "here", "3", (("b", 2, 9),)
    )


def test_with_retention_a_position_is_released_after_the_retention_period() -> None:
    checkpoint = PurgeCheckpoint("life", "here").advanced("1", (), 0, HOUR_MS)
    assert checkpoint == PurgeCheckpoint("life", "here", None, (), "1", 0)
    assert checkpoint.advanced("2", (), HOUR_MS - 1, HOUR_MS) is checkpoint
    checkpoint = checkpoint.advanced("3", (), HOUR_MS, HOUR_MS)
    assert checkpoint == PurgeCheckpoint("life", "here", "1", (), "3", HOUR_MS)
    assert checkpoint.advanced("4", (), 0, HOUR_MS).later_at_ms == 0, (
        "a clock set back keeps nothing back"
    )


@pytest.mark.parametrize(
    ("others", "places"),
    [
        ([], ["5"]),
        ([PurgeCheckpoint("b", "here", "7")], ["5", "7"]),
        ([PurgeCheckpoint("b", "here")], []),
        ([PurgeCheckpoint("b", "restored elsewhere", "7")], []),
    ],
)
def test_one_reader_that_needs_every_row_is_enough(
    others: list[PurgeCheckpoint], places: list[str]
) -> None:
    assert released_positions([PurgeCheckpoint("a", "here", "5"), *others], "here") == places
