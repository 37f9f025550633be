"""Commands that need a journal to themselves wait for the relays that were killed."""

from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any, cast

import pytest

from bridge.config import Config
from bridge.errors import FencedError
from bridge.kafka.consume.membership import GroupMember
from bridge.relay import factory as assemble

_CONFIG = Config.model_validate(
    {
        "app": "shop",
        "kafka": {"bootstrap_servers": "nowhere:9092"},
        "journals": {"orders": {"url": "sqlite:///nowhere.db", "layout": "bridge"}},
    }
)
_SESSION_S = 6


def _require_no_running_relays(
    monkeypatch: pytest.MonkeyPatch, *answers: Sequence[str] | None, each_s: float
) -> None:
    """Wait on a group that reports these members (None: rebalancing), each after a delay."""
    left = list(answers)

    def members() -> list[GroupMember] | None:
        owners = left.pop(0)
        return None if owners is None else [GroupMember(owner, ()) for owner in owners]

    clock = SimpleNamespace(monotonic=lambda: -len(left) * each_s, sleep=lambda _: None)
    monkeypatch.setattr(assemble, "time", clock)
    monkeypatch.setattr("tenacity.nap.time", clock)
    monkeypatch.setattr(assemble, "GroupInspector", lambda *_: SimpleNamespace(members=members))
    assemble.require_no_running_relays(_CONFIG, "orders", cast(Any, SimpleNamespace(settings=None)))


def test_a_slow_response_does_not_make_a_dead_relay_look_alive(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    _require_no_running_relays(monkeypatch, ["killed"], [], each_s=3_600)


def test_one_killed_while_it_joined_has_a_whole_session_after_the_rebalance(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    _require_no_running_relays(
        monkeypatch, *[None] * _SESSION_S, *[["killed"]] * _SESSION_S, [], each_s=1
    )


def test_a_member_that_outlives_its_session_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(FencedError, match="relays are running for it: living"):
        _require_no_running_relays(
            monkeypatch, ["killed", "living"], *[["living"]] * 11, [], each_s=1
        )


@pytest.mark.parametrize("answers", [[None, None], [None, ["restless"]]])
def test_the_wait_for_a_group_that_never_settles_is_bounded(
    monkeypatch: pytest.MonkeyPatch, answers: Sequence[Sequence[str] | None]
) -> None:
    with pytest.raises(FencedError, match="relays are running for it"):
        _require_no_running_relays(monkeypatch, *[*answers] * 25, [], each_s=1)
