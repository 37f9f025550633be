"""Handlers get tombstones as deletions."""

import asyncio
from dataclasses import dataclass, replace
from types import SimpleNamespace

import pytest

from bridge.errors import ConfigError
from bridge.projections import Dispatcher
from bridge.projections.stores.base import HandlerMisuseError
from bridge.projections.stores.control import DeadLetter
from bridge.projections.stores.sql_control import _letter, _letter_row
from bridge.testing import make_events


@dataclass
class Customer:
    name: str


def _save(customer: Customer):
    pytest.fail(f"{customer} was saved")


_TOMBSTONE = replace(make_events("ada", Customer("Ada"))[0], payload=b"", deleted=True)


def test_a_tombstone_fails_its_types_model_until_the_hint_is_followed():
    handler, deleted = Dispatcher(), []
    handler.on(_save)
    with pytest.raises(HandlerMisuseError, match=r"it is a tombstone.*on_deleted"):
        asyncio.run(handler(_TOMBSTONE))
    handler.on_deleted(lambda event: deleted.append(event.persistence_id))
    asyncio.run(handler(_TOMBSTONE))
    assert deleted == ["ada"]


def test_a_function_for_tombstones_takes_no_payload():
    with pytest.raises(ConfigError, match="cannot get the tombstones"):
        Dispatcher().on_deleted(_save)


def test_a_stored_dead_letter_is_still_a_deletion():
    row = _letter_row("customers", DeadLetter(_TOMBSTONE, "failed", 0, 1))
    assert _letter(SimpleNamespace(**row, id=1)).event == _TOMBSTONE
