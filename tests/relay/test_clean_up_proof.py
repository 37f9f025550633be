"""The clean-up does not take a cursor that was replaced meanwhile for a sign of a restore."""

from types import SimpleNamespace

import pytest

from bridge.errors import OperatorError
from bridge.relay import clean_up_proof
from bridge.relay.process.outbox_purger import JournalProgress


def _proof(monkeypatch, *witnesses):
    """Read the proof from cursors with these witnesses, in a database that rejects the first."""
    found = (JournalProgress(SimpleNamespace(identity=witness), ()) for witness in witnesses)
    monkeypatch.setattr(clean_up_proof, "published_by_all", lambda *_: next(found))

    def reject(_identity):
        raise OperatorError("the database was restored", code="database-changed")

    reader = clean_up_proof.ProofReader(None, "orders", None)
    return reader(SimpleNamespace(require_identity=reject))


def test_a_replaced_cursor_only_postpones_the_round(monkeypatch):
    assert _proof(monkeypatch, "old", "new") is None


def test_a_current_cursor_that_the_database_rejects_is_an_error(monkeypatch):
    with pytest.raises(OperatorError, match="restored"):
        _proof(monkeypatch, "old", "old")
