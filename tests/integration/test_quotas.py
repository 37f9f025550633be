"""A quota of the brokers slows a client down, and is no outage."""

import pytest

from bridge.errors import UnavailableError
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import RangeReader, SilenceLimit
from tests.integration.conftest import LONG_SESSIONS
from tests.integration.quotas import limited
from tests.integration.stage import rows
from tests.logs.capture import capture_logs

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.mark.parametrize("publisher", ["bulk", "librdkafka"])
def test_a_backlog_drains_without_a_warning(make_stage, kafka, app, publisher):
    client = {"publisher": publisher, "properties": {"client.id": app}}
    stage = make_stage(more={**LONG_SESSIONS, "kafka": client})
    stage.append(rows("p", 200, padding=20_000))
    with limited(kafka.bootstrap_servers, app, 100_000):
        ended = stage.bridge.end_of_run("relay", "--until-caught-up", timeout_s=400)
    assert ended.code == 0, ended
    assert "smaller transactions follow" in ended.err
    warnings = [line for line in ended.err.splitlines() if '"level": "info"' not in line]
    assert not warnings, "\n".join(warnings)
    stage.judge()


def test_a_throttled_read_outlasts_its_limit_on_silence(stage, kafka, app):
    stage.append(rows("p", 80, padding=20_000))
    stage.bridge.run("relay", "--until-caught-up")
    settings = KafkaSettings(kafka.bootstrap_servers, {"client.id": app})
    limit = SilenceLimit(5.0, lambda *_: UnavailableError("silence"))
    with (
        limited(kafka.bootstrap_servers, app, 100_000),
        capture_logs() as logs,
        RangeReader(settings, limit) as reader,
    ):
        assert len(list(reader.records({(stage.topic(), 0): (0, 80)}))) == 80
    assert "throttled" in str(logs)
