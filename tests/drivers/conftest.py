"""A resolver that can fail, and servers that are closed or silent."""

import socket

import pytest

from bridge.drivers import failures
from tests.services.ports import reserve_port


@pytest.fixture(autouse=True)
def _new_process(monkeypatch):
    monkeypatch.setattr(failures, "_reached", set())


@pytest.fixture
def dns(monkeypatch):
    """Names under .test resolve by this dict, to an address or an error; no query is sent."""
    records, resolve = {}, socket.getaddrinfo

    def getaddrinfo(host, *arguments, **options):
        if not str(host).endswith(".test"):
            return resolve(host, *arguments, **options)
        found = records.get(host, socket.gaierror(socket.EAI_NONAME, "Name or service not known"))
        if isinstance(found, OSError):
            raise found
        return resolve(found, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    return records


@pytest.fixture
def closed_port():
    port = reserve_port()
    yield port.number
    port.release()


@pytest.fixture
def silent_server():
    """A socket that accepts connections and never responds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener
