"""DynamoDB emulated by moto: in memory, and each stream has one shard that never closes."""

import signal
import sys
import uuid
from types import TracebackType
from typing import Any, Self

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError

from tests.services.ports import reserve_port
from tests.services.processes import (
    ProcessRunner,
    ServerStartError,
    scratch_folder,
    wait_until_started,
)

__all__ = ["CREDENTIALS", "DynamodbServer"]

CREDENTIALS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
"""Any values work; they go into the environment of the code under test."""

_REGION = "eu-central-1"
_READY_LIMIT_S = 120.0


class DynamodbServer:
    """A running server. As a context manager it is closed.

    Attributes:
        endpoint: its address.
    """

    def __init__(self) -> None:
        self._port = reserve_port()
        self.endpoint = f"http://127.0.0.1:{self._port.number}"
        command = [sys.executable, "-m", "moto.server", "-H", "127.0.0.1"]
        self._runner = ProcessRunner(
            [*command, "-p", str(self._port.number)], scratch_folder("moto"), signal.SIGTERM
        )
        self._runner.start()
        wait_until_started(self._serves, _READY_LIMIT_S, f"moto serves at {self.endpoint}")

    def url(self) -> str:
        """Return the URL of a uniquely named table that does not exist yet."""
        return f"dynamodb://{_REGION}/test_{uuid.uuid4().hex[:12]}?endpoint={self.endpoint}"

    def client(self, service: str = "dynamodb") -> Any:
        """A client of boto3."""
        return boto3.client(
            service,
            region_name=_REGION,
            endpoint_url=self.endpoint,
            aws_access_key_id="test",
            aws_secret_access_key="test",
            config=Config(retries={"total_max_attempts": 1}),
        )

    def close(self) -> None:
        """Stop the server, which discards all tables."""
        self._runner.close()
        self._port.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def _serves(self) -> bool:
        if not self._runner.running:
            raise ServerStartError(f"moto ended at start:\n{self._runner.log_tail()}")
        try:
            self.client().list_tables()
        except BotoCoreError:
            return False
        return True
