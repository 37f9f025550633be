"""The remark that the trigger orders a key's events by their inserts."""

import pytest

from bridge.config import Config
from bridge.ops.check.configuration import check_configuration, trigger_order_remark

_POSTGRES, _MYSQL = "postgresql://db/shop", "mysql://db/shop"


def _config(url, compacted=("*.prices",), **journal):
    settings = {
        "app": "shop",
        "kafka": {"bootstrap_servers": "unused.invalid:9092"},
        "topics": {"compacted": list(compacted)},
        "journals": {"outbox": {"url": url, "layout": "debezium-outbox", **journal}},
    }
    return Config.model_validate(settings)


@pytest.mark.parametrize(("url", "log"), [(_POSTGRES, "wal"), (_MYSQL, "binlog")])
def test_it_names_both_remedies(url, log):
    remark = trigger_order_remark(_config(url), "outbox")
    assert "Lock the entity before you insert" in remark
    assert f"`ordering: {log}`" in remark


@pytest.mark.parametrize(
    "settings",
    [
        {"url": _POSTGRES, "compacted": ()},
        {"url": _POSTGRES, "ordering": "wal"},
        {"url": _MYSQL, "ordering": "binlog"},
        {"url": _POSTGRES, "layout": "actor-ts"},
        {"url": _POSTGRES, "layout": "bridge"},
        {"url": "sqlite:///shop.db", "layout": "actor-ts"},
    ],
)
def test_there_is_none_where_the_order_is_safe_or_nothing_is_compacted(settings):
    assert trigger_order_remark(_config(**settings), "outbox") is None


def test_check_shows_it_without_a_warning():
    config = _config(_POSTGRES)
    remark = trigger_order_remark(config, "outbox")
    results = check_configuration(config, ["outbox"])
    assert [result.level for result in results if remark in result.what] == ["ok"]
