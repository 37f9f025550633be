"""MongoDB for tests: a replica set or a stand-alone server, and its databases."""

import signal
import uuid
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any, Self
from urllib.parse import urlsplit, urlunsplit

from pymongo import MongoClient
from pymongo.database import Database
from pymongo.errors import PyMongoError

from tests.services.conda import CondaPackage
from tests.services.ports import reserve_port
from tests.services.processes import (
    ProcessRunner,
    ServerStartError,
    scratch_folder,
    wait_until_started,
)

__all__ = ["MongodbServer", "local_mongodb", "mongod_command", "serving"]

_PACKAGE = CondaPackage("mongodb", "8.0")
_READY_LIMIT_S = 120.0


class MongodbServer:
    """A running server that speaks MongoDB's protocol. As a context manager it disconnects."""

    def __init__(self, url: str) -> None:
        self._base = urlsplit(url)
        self.client: MongoClient[dict[str, Any]] = MongoClient(url, w="majority")

    def new_url(self) -> str:
        """Return the URL of an empty, uniquely named database."""
        return urlunsplit(self._base._replace(path=f"/test_{uuid.uuid4().hex[:12]}"))

    def database(self, url: str) -> Database[dict[str, Any]]:
        """Return the database at a URL."""
        return self.client[urlsplit(url).path[1:]]

    @contextmanager
    def scratch_url(self) -> Iterator[str]:
        """Yield the URL of an empty database that is dropped after the block."""
        url = self.new_url()
        yield url
        self.client.drop_database(self.database(url))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.client.close()


@contextmanager
def serving(name: str, command: Sequence[str]) -> Iterator[str]:
    """Run a server in a folder of its own; yields its host:port once it answers.

    Args:
        command: ``{port}`` in it is replaced by a free one.
    """
    with ExitStack() as stack:
        port = reserve_port()
        stack.callback(port.release)
        arguments = [part.replace("{port}", str(port.number)) for part in command]
        # An orderly shutdown of a replica takes a quarter of a minute.
        runner = ProcessRunner(arguments, scratch_folder(name), signal.SIGKILL)
        stack.callback(runner.close)
        runner.start()
        address = f"127.0.0.1:{port.number}"
        wait_until_started(lambda: _answers(address, runner), _READY_LIMIT_S, f"{name} serves")
        yield address


def mongod_command() -> list[str]:
    """Return the command of a stand-alone server, for `serving`."""
    command = [str(_PACKAGE.program("mongod")), "--port={port}", "--dbpath=.", "--nounixsocket"]
    return [*command, "--wiredTigerCacheSizeGB=0.25", "--setParameter=enableTestCommands=1"]


@contextmanager
def local_mongodb(replicas: int = 1, options: Sequence[str] = ()) -> Iterator[MongodbServer]:
    """Start a replica set of `replicas` members, or a stand-alone server for 0."""
    command = [*mongod_command(), *options]
    command += ["--replSet=tests"] if replicas else []
    with ExitStack() as stack:
        hosts = [stack.enter_context(serving("mongodb", command)) for _ in range(replicas or 1)]
        if replicas:
            members = [{"_id": number, "host": host} for number, host in enumerate(hosts)]
            with MongoClient[Any](hosts[0], directConnection=True) as first:
                first.admin.command("replSetInitiate", {"_id": "tests", "members": members})
        with MongodbServer(f"mongodb://{','.join(hosts)}") as server:
            wait_until_started(
                lambda: _is_writable(server), _READY_LIMIT_S, "MongoDB has a primary"
            )
            yield server


def _answers(address: str, runner: ProcessRunner) -> bool:
    if not runner.running:
        raise ServerStartError(f"the server ended at start:\n{runner.log_tail()}")
    with MongoClient[Any](address, directConnection=True, serverSelectionTimeoutMS=500) as client:
        try:
            client.admin.command("ping")
        except PyMongoError:
            return False
    return True


def _is_writable(server: MongodbServer) -> bool:
    try:
        return server.client["tests"]["ready"].insert_one({}).acknowledged
    except PyMongoError:
        return False
