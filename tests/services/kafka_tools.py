"""Runs the shell commands of the manual that call Kafka's own tools."""

import os
import subprocess
from pathlib import Path

from tests.services.kafka_jars import kafka_jars

__all__ = ["run_kafka_tools"]

_TOOLS = {
    "kafka-configs.sh": "org.apache.kafka.tools.ConfigCommand",
    "kafka-delete-records.sh": "org.apache.kafka.tools.DeleteRecordsCommand",
    "kafka-get-offsets.sh": "org.apache.kafka.tools.GetOffsetShell",
}


def run_kafka_tools(script: str, folder: Path, bootstrap_servers: str) -> None:
    """Run a shell script in `folder`, with the brokers in ``$BROKERS``."""
    for name, main_class in _TOOLS.items():
        java = f"exec java -cp '{kafka_jars()}/*' {main_class}"
        (folder / name).write_text(f'#!/bin/sh\n{java} "$@"\n')
        (folder / name).chmod(0o755)
    path = f"{folder}{os.pathsep}{os.environ['PATH']}"
    env = {**os.environ, "PATH": path, "BROKERS": bootstrap_servers}
    subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=folder, env=env, check=True)
