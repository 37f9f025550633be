from weakref import WeakValueDictionary

import pytest

from bridge.kafka.client import kept


@pytest.fixture(autouse=True)
def _no_kept_clients(monkeypatch):
    """The traceback of an earlier test may still hold its clients, scripted ones too."""
    monkeypatch.setattr(kept, "_by_settings", WeakValueDictionary())
