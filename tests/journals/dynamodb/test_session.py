"""Table URLs, and DynamoDB's clock."""

from email.utils import formatdate

import pytest

from bridge.errors import ConfigError
from bridge.journals.aws.clients import StoreClock
from bridge.journals.dynamodb.clients import DynamodbUrl


def test_a_url_has_no_credentials() -> None:
    assert DynamodbUrl.of("dynamodb://eu-west-1/events") == DynamodbUrl("eu-west-1", "events", None)
    for url in ("dynamodb://me:secret@eu-west-1/events", "dynamodb://eu-west-1/events?role=x"):
        with pytest.raises(ConfigError) as refused:
            DynamodbUrl.of(url)
        assert "secret" not in str(refused.value)


def test_the_clock_is_never_ahead_and_converges_quickly() -> None:
    here_ms = [5_000.0]
    clock = StoreClock(lambda: here_ms[0])
    behind_ms = []
    for step in range(40):
        there_ms = 1_700_000_000_400 + 70 * step
        clock.on_response(formatdate(there_ms // 1_000, usegmt=True))
        behind_ms.append(there_ms - clock.now_ms())
        here_ms[0] += 70
    assert 0 <= min(behind_ms) <= max(behind_ms) < 1_000
    assert behind_ms[-1] < 70


def test_the_clock_does_not_keep_an_estimate_for_ever() -> None:
    here_ms = [0.0]
    clock = StoreClock(lambda: here_ms[0])
    clock.on_response(formatdate(1_700_000_000, usegmt=True))
    here_ms[0] = 1_000_000.0  # the local clock runs fast
    clock.on_response(formatdate(1_700_000_990, usegmt=True))
    assert clock.now_ms() == 1_700_000_990_000
