"""Object storage for tests: moto's emulation, and a real SeaweedFS."""

import json
import signal
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from tests.services.conda import CondaPackage
from tests.services.dynamodb import CREDENTIALS
from tests.services.ports import reserve_port
from tests.services.processes import (
    ProcessRunner,
    ServerStartError,
    scratch_folder,
    wait_until_started,
)

__all__ = ["S3Server", "local_seaweedfs"]

_SEAWEEDFS = CondaPackage("seaweedfs", "4.18")
_REGION = "us-east-1"
_READY_LIMIT_S = 150.0
_KEY, _SECRET = CREDENTIALS["AWS_ACCESS_KEY_ID"], CREDENTIALS["AWS_SECRET_ACCESS_KEY"]
_OPTIONS = (
    "-ip=127.0.0.1",
    "-ip.bind=127.0.0.1",
    "-master.telemetry=false",
    "-master.electionTimeout=1s",
    "-master.volumeSizeLimitMB=256",
    "-volume.max=2000",  # each bucket takes several
    "-volume.minFreeSpace=0",
    "-filer",
    "-filer.localSocket=filer.sock",
    "-s3",
    "-s3.localSocket=s3.sock",
    "-s3.config=s3.json",
    "-s3.iam=false",
    "-s3.port.iceberg=0",
)


class S3Server:
    """A running server that accepts `CREDENTIALS`; moto serves S3 at its DynamoDB endpoint."""

    def __init__(self, endpoint: str) -> None:
        self.endpoint = endpoint

    def url(self) -> str:
        """Return the URL of a journal that does not exist yet, in its own bucket."""
        bucket = f"test-{uuid.uuid4().hex[:12]}"
        with closing(self.client()) as client:
            client.create_bucket(Bucket=bucket)
        return f"s3://{bucket}/shop/orders?region={_REGION}&endpoint={self.endpoint}"

    def client(self, tries: int = 5) -> Any:
        """A client of boto3."""
        return boto3.client(
            "s3",
            region_name=_REGION,
            endpoint_url=self.endpoint,
            aws_access_key_id=_KEY,
            aws_secret_access_key=_SECRET,
            config=Config(retries={"total_max_attempts": tries}, max_pool_connections=32),
        )


@contextmanager
def local_seaweedfs() -> Iterator[S3Server]:
    """Master, volume server, filer and S3 gateway in one process."""
    folder = scratch_folder("seaweedfs")
    keys = [{"accessKey": _KEY, "secretKey": _SECRET}]
    user = {"name": "test", "credentials": keys, "actions": ["Admin", "Read", "Write", "List"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [user]}))
    parts = ("master", "volume", "filer", "s3")
    ports = {f"{part}.{kind}": reserve_port() for part in parts for kind in ("port", "port.grpc")}
    with ExitStack() as ending:
        for port in ports.values():
            ending.callback(port.release)
        command = [str(_SEAWEEDFS.program("weed")), "-logtostderr", "server", f"-dir={folder}"]
        command += [*_OPTIONS, *(f"-{name}={port.number}" for name, port in ports.items())]
        runner = ending.enter_context(closing(ProcessRunner(command, folder, signal.SIGTERM)))
        runner.start()
        server = S3Server(f"http://127.0.0.1:{ports['s3.port'].number}")
        client = ending.enter_context(closing(server.client(tries=1)))
        wait_until_started(
            lambda: _stores(runner, client), _READY_LIMIT_S, "SeaweedFS stores objects"
        )
        yield server


def _stores(runner: ProcessRunner, client: Any) -> bool:
    if not runner.running:
        raise ServerStartError(f"SeaweedFS ended at start:\n{runner.log_tail()}")
    try:
        if not client.list_buckets().get("Buckets"):
            client.create_bucket(Bucket="ready")
        client.put_object(Bucket="ready", Key="ready", Body=b"ready")
    except BotoCoreError, ClientError:
        return False
    return True
