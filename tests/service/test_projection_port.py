"""The service port of a real projection."""

import re
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest

from tests.integration.stage import rows
from tests.service.port import gated_projection, served
from tests.tiers import slow


@pytest.fixture
def read_model_url(postgres):
    url = postgres.create_database()
    yield url
    postgres.drop_database(url)


def test_lag_counts_and_readiness(make_stage, read_model_url, postgres, tmp_path, monkeypatch):
    stage = make_stage()
    target, gate = gated_projection(tmp_path, read_model_url, monkeypatch)
    stage.append(rows("a", 10))
    stage.bridge.run("relay", "--until-caught-up")
    with served(stage.bridge, "worker", "project", target) as worker:
        assert worker.wait_for_state("running").status == 200
        labels = {"projection": "seen", "topic": stage.topic(), "partition": "0"}
        assert worker.metric("bridge_projection_lag_records", **labels) >= 10
        assert worker.metric("bridge_projection_events_applied_total") == 0
        gate.touch()
        worker.wait_for_metric("bridge_projection_lag_records", 0)
        assert worker.metric("bridge_projection_events_applied_total") == 10
        assert worker.status()["partitions"] == [
            {"topic": stage.topic(), "partition": 0, "lag": 0, "owned": True}
        ]
        assert "Projection seen" in worker.get("/status").text
        documented = (Path(__file__).parents[2] / "docs/reference/metrics.md").read_text()
        types = re.findall(r"# TYPE (bridge_\w+)(?<!_created) ", worker.get("/metrics").text)
        assert [name for name in types if f"`{name}`" not in documented] == []

        name = urlsplit(read_model_url).path[1:]
        with psycopg.connect(postgres.url(), autocommit=True) as admin:
            admin.execute(f'ALTER DATABASE "{name}" ALLOW_CONNECTIONS false')
            admin.execute(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = %s", [name]
            )
            worker.wait(lambda: worker.get("/readyz").status == 503, "unready while it is idle")
            admin.execute(f'ALTER DATABASE "{name}" ALLOW_CONNECTIONS true')
        worker.wait_for_state("running")
        assert worker.process.terminate() == 0
    lines = worker.lines()
    assert lines[0]["event"] == "started"
    assert {(line["app"], line["journal"], line["projection"]) for line in lines} == {
        (stage.app, "orders", "seen")
    }


_HANGING = """
import asyncio, time
from bridge.projections import MemoryStore, Projection

async def waits(event, tx):
    await asyncio.Event().wait()

async def blocks(event, tx):
    time.sleep(600)

hanging = Projection("hanging", ["{tag}"], {handler}, MemoryStore(), timeout_s=10)
"""


@pytest.mark.parametrize("handler", [*slow("waits"), "blocks"])
def test_a_hung_handler_is_not_ready(handler, make_stage, tmp_path, monkeypatch):
    stage = make_stage()
    tag = stage.topic().rpartition(".")[2]
    (tmp_path / "hanging.py").write_text(_HANGING.format(tag=tag, handler=handler))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.delenv("BRIDGE_TEST_FORK", raising=False)  # a fork would not read PYTHONPATH
    stage.append(rows("a", 1))
    stage.bridge.run("relay", "--until-caught-up")
    with served(stage.bridge, "worker", "project", "hanging:hanging") as worker:
        answer = worker.wait_for_state("unavailable")
        assert answer.status == 503
        assert f"an event takes longer than 1 s (topic {stage.topic()}, " in answer.text
        assert "'a'" not in str(worker.status())
