"""A note of left-out rows reaches the parked topic, whichever transactions fail."""

from bridge.core.model.losses import LossCause
from bridge.records.lost_events import noted_losses
from bridge.records.parked_codec import ParkedLedger
from bridge.relay.shard.loss_notes import LossNotes


def test_a_note_is_sent_until_it_is_committed_and_not_with_every_page() -> None:
    notes = LossNotes(("parked", 0))
    notes.add(LossCause.BACKFILL, 1_000)
    assert len(notes.records()) == len(notes.records()) == 1
    notes.add(LossCause.NO_TOPIC, 1_001)  # read during the transaction
    notes.committed()
    notes.add(LossCause.BACKFILL, 1_002)
    assert [one.key for one in notes.records()] == [b"note/given-up/rows_without_topic/0"]


def test_the_latest_note_of_all_shards_counts() -> None:
    ledger = ParkedLedger()
    for shard, at_ms in enumerate((9, 5)):
        notes = LossNotes(("parked", shard))
        notes.add(LossCause.BACKFILL, at_ms)
        [record] = notes.records()
        assert record.partition == shard
        ledger.apply(record.key, record.value)
    assert noted_losses(ledger.notes) == {LossCause.BACKFILL: 9}
