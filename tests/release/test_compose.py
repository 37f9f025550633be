"""compose.yaml is valid, and its trial works on servers without containers."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import psycopg
import pytest

from tests.docs.pages import code_blocks
from tests.release.parts import ROOT
from tests.services.conda import CondaPackage
from tests.waiting import wait_until

pytestmark = pytest.mark.stores

_BRIDGE = Path(sys.executable).with_name("journal-bridge")


@pytest.fixture(scope="module")
def services():
    prefix = CondaPackage("docker-compose", "5").program("docker-compose").parents[1]
    program = next(path for path in prefix.rglob("docker-compose") if path.is_file())
    text = subprocess.check_output([program, "config", "--format", "json"], cwd=ROOT)
    return json.loads(text)["services"]


def _mounted(service):
    """Return the files that a service mounts, by their paths in its container."""
    return {volume["target"]: Path(volume["source"]) for volume in service["volumes"]}


def test_the_relay_is_given_the_servers_addresses(services):
    relay, postgres = (services[name]["environment"] for name in ("relay", "postgres"))
    user, password = postgres["POSTGRES_USER"], postgres["POSTGRES_PASSWORD"]
    assert relay["DATABASE_URL"] == f"postgresql://{user}:{password}@postgres/{user}"
    listeners = services["kafka"]["environment"]["KAFKA_ADVERTISED_LISTENERS"].split(",")
    assert f"INSIDE://{relay['KAFKA_BROKERS']}" in listeners
    assert "wal_level=logical" in services["postgres"]["command"]


def test_the_trial_publishes_its_row(services, database_url, kafka, app, tmp_path):
    def command(name, arguments=None):
        service = services[name]
        environment = {
            **service["environment"],
            "BRIDGE_CONFIG": str(_mounted(service)[service["environment"]["BRIDGE_CONFIG"]]),
            "DATABASE_URL": database_url,
            "KAFKA_BROKERS": kafka.bootstrap_servers,
            "BRIDGE_APP": app,
            "PATH": os.environ["PATH"],
        }
        words = [_BRIDGE, *(arguments or service["command"])]
        return {"args": words, "env": environment, "cwd": tmp_path, "text": True}

    def has_topic(tail):
        done = subprocess.run(**command("relay", tail), capture_output=True, check=False)
        return "topic-missing" not in done.stderr

    [block] = code_blocks((ROOT / "examples/compose/README.md").read_text(), "sh")
    _, insert, tail, verify, _ = map(shlex.split, block.splitlines())
    [table] = _mounted(services["postgres"]).values()
    with psycopg.connect(database_url, autocommit=True) as conn:
        conn.execute(table.read_text())
        subprocess.run(**command("init"), check=True)
        with subprocess.Popen(**command("relay")) as relay:
            try:
                conn.execute(insert[-1])
                wait_until(lambda: has_topic(tail[5:]), 60, "the relay has created the topic")
                record = subprocess.check_output(**command("relay", tail[5:]))
                verdict = subprocess.check_output(**command("relay", verify[5:]))
            finally:
                relay.terminate()
    assert "order-1" in record
    assert "journal and topics agree" in verdict
