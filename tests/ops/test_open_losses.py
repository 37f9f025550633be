"""Which reports of lost events are open."""

import re
from pathlib import Path

import pytest

import bridge
from bridge.admin.losses import open_losses
from bridge.core.model.losses import LossCause
from bridge.records.lost_events import acknowledgement_notes, given_up_note
from bridge.records.parked_codec import ParkedLedger


@pytest.mark.parametrize("cause", LossCause)
def test_an_acknowledgement_closes_only_the_reports_before_it(cause):
    ledger = ParkedLedger(notes=given_up_note(cause, 7))
    reported = open_losses(ledger, {cause: 5})
    assert reported == {cause: 7}
    ledger.notes |= acknowledgement_notes(reported)
    assert open_losses(ledger, {cause: 5}) == {}
    ledger.notes |= given_up_note(cause, 8, shard=1)
    assert open_losses(ledger, {cause: 5}) == {cause: 8}


def test_a_repair_by_an_earlier_release_has_no_time_and_can_be_acknowledged():
    untimed = {LossCause.TRIGGER: None}
    assert open_losses(ParkedLedger(), untimed) == untimed
    ledger = ParkedLedger(notes=acknowledgement_notes(untimed))
    assert open_losses(ledger, untimed) == {}
    assert open_losses(ledger, {LossCause.TRIGGER: 9}) == {LossCause.TRIGGER: 9}


def test_no_loss_is_logged_without_being_reported():
    keys = "|".join(cause.key for cause in LossCause)
    logged = re.compile(rf'\.(warning|error)\(\s*"({keys})"')
    sources = Path(bridge.__file__).parent.rglob("*.py")
    assert [path for path in sources if logged.search(path.read_text())] == []
