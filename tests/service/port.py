"""A process with a service port, queried as a probe or Prometheus would query it."""

import json
from contextlib import contextmanager
from dataclasses import replace
from http.client import HTTPConnection
from typing import NamedTuple

from prometheus_client.parser import text_string_to_metric_families
from ruamel.yaml import YAML

from tests.hostile.relays import Relay
from tests.services.ports import reserve_port
from tests.waiting import wait_until

LIMIT_S = 90

_PROJECTION = """
import asyncio
from pathlib import Path

from bridge.projections import Projection, SqlStore


async def apply(event, tx):
    while not Path({gate!r}).exists():
        await asyncio.sleep(0.02)


seen = Projection("seen", tags=["orders"], handler=apply, store=SqlStore({url!r}))
failing = Projection(
    "failing", ["orders"], lambda *_: 1 / 0, SqlStore({url!r}), attempts=1, on_error="dead_letter"
)
"""


class Reply(NamedTuple):
    status: int
    text: str
    headers: dict


def request(port, path, method="GET", headers=None):
    connection = HTTPConnection("127.0.0.1", port, timeout=30)
    try:
        connection.request(method, path, headers=headers or {})
        reply = connection.getresponse()
        found = {name.lower(): value for name, value in reply.getheaders()}
        return Reply(reply.status, reply.read().decode(), found)
    finally:
        connection.close()


class Served:
    """Every wait also requires that the process lives and that /livez says so."""

    def __init__(self, process, port):
        self.process = process
        self.port = port

    def get(self, path):
        return request(self.port, path)

    def status(self):
        return json.loads(self.get("/api/v1/status").text)

    def samples(self):
        families = text_string_to_metric_families(self.get("/metrics").text)
        return [sample for family in families for sample in family.samples]

    def metric(self, name, **labels):
        """Return the sum of the series with these labels; None if there is none."""
        values = [
            sample.value
            for sample in self.samples()
            if sample.name == name and labels.items() <= sample.labels.items()
        ]
        return sum(values) if values else None

    def lines(self, event=None):
        lines = [json.loads(line) for line in self.process.printed().splitlines()]
        return [line for line in lines if event in (None, line["event"])]

    def wait(self, condition, what):
        def alive_and_true():
            self.process.check_alive()
            assert self.get("/livez")[:2] == (200, "ok\n")
            return condition()

        try:
            return wait_until(alive_and_true, LIMIT_S, what)
        except AssertionError as error:
            error.add_note(self.process.printed()[-4000:])
            raise

    def wait_for_state(self, state, cause=""):
        """Return the reply of /readyz?verbose that names this state and cause."""

        def reached():
            reply = self.get("/readyz?verbose")
            return reply if reply.text.startswith(state) and cause in reply.text else None

        return self.wait(reached, f"{state} {cause}")

    def wait_for_metric(self, name, value, **labels):
        self.wait(lambda: self.metric(name, **labels) == value, f"{name}{labels} is {value}")


@contextmanager
def served(bridge, name, *command, **service):
    """Start `bridge relay`, or `command`, with a port and a log of its own."""
    reserved = reserve_port()
    yaml = YAML(typ="safe")
    config = yaml.load(bridge.config)
    config["service"] = {"port": reserved.number, "check_interval_ms": 200, **service}
    own = replace(bridge, config=bridge.config.with_stem(name), log=bridge.log.with_stem(name))
    yaml.dump(config, own.config)

    def listens():
        process.check_alive()
        try:
            return request(reserved.number, "/livez")
        except ConnectionError:
            return None

    try:
        with Relay(own, *command) as process:
            wait_until(listens, LIMIT_S, "the service port is open")
            yield Served(process, reserved.number)
    finally:
        reserved.release()


def gated_projection(folder, url, monkeypatch):
    """Return MODULE:NAME of a projection, and the file that its handler waits for."""
    gate = folder / "gate"
    (folder / "gated.py").write_text(_PROJECTION.format(gate=str(gate), url=url))
    monkeypatch.setenv("PYTHONPATH", str(folder))
    monkeypatch.delenv("BRIDGE_TEST_FORK", raising=False)  # a fork would not read PYTHONPATH
    return "gated:seen", gate
