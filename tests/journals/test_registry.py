"""From the configuration of a store without an order to its adapters."""

import sys

import pytest

from bridge.config import Journal
from bridge.errors import SetupError
from bridge.journals.watermark.factory import _looks, store_kind


def _journal(url: str, **watermark: int) -> Journal:
    values = {"url": url, "layout": "bridge", "source": "shop", "watermark": watermark}
    return Journal.model_validate(values)


def test_an_index_that_is_paid_for_is_asked_less_often_unless_told_otherwise() -> None:
    assert _looks(_journal("cassandra://host/shop")).index_period_ms == 100
    assert _looks(_journal("s3://shop/orders")).index_period_ms == 500
    assert _looks(_journal("s3://shop/orders", index_period_ms=0)).index_period_ms == 0


def test_a_missing_driver_names_its_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "boto3", None)
    with pytest.raises(SetupError, match="extra `s3`"):
        store_kind(_journal("s3://shop/orders"))
