"""Commands that need a journal to themselves wait for the relays that were killed."""

from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any, cast

import pytest

from bridge.config import Config
from bridge.errors import FencedError
from bridge.relay import assemble

_CONFIG = Config.model_validate(
    {
        "app": "shop",
        "kafka": {"bootstrap_servers": "nowhere:9092"},
        "journals": {"orders": {"url": "sqlite:///nowhere.db", "layout": "bridge"}},
    }
)
_AN_HOUR_S = 3_600


def _require_nobody(monkeypatch: pytest.MonkeyPatch, *answers: Sequence[str]) -> None:
    """Of a group that tells these members, each time after an hour."""
    left = list(answers)

    def members() -> list[SimpleNamespace]:
        return [SimpleNamespace(owner=owner) for owner in left.pop(0)]

    clock = SimpleNamespace(monotonic=lambda: -len(left) * _AN_HOUR_S, sleep=lambda _: None)
    monkeypatch.setattr(assemble, "time", clock)
    monkeypatch.setattr(assemble, "RelayGroup", lambda *_: SimpleNamespace(members=members))
    assemble.require_nobody(_CONFIG, "orders", cast(Any, SimpleNamespace(settings=None)))


def test_a_slow_answer_does_not_make_a_dead_relay_run(monkeypatch: pytest.MonkeyPatch) -> None:
    _require_nobody(monkeypatch, ["killed"], [])


def test_a_member_that_outlives_its_session_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(FencedError, match="relays are running for it: living"):
        _require_nobody(monkeypatch, ["killed", "living"], ["living"])
