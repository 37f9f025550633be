"""Avro's Java library, as the judge of schemas and records."""

import base64
import json
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from tests.services.maven import ServerJars

__all__ = ["read_with_java"]


def read_with_java(cases: Iterable[tuple[str, Iterable[bytes]]]) -> list[dict[str, Any]]:
    """Parse each schema, and read its datums.

    Returns:
        For each, ``text`` as Java writes the schema and ``values``, or an ``error``. A union's
        value is ``{branch: value}``, and that of a logical type is Java's string for it.
    """
    requests = [(text, [base64.b64encode(one).decode() for one in data]) for text, data in cases]
    libs = ServerJars("avro").folder()
    program = Path(__file__).with_name("JavaAvro.java")
    done = subprocess.run(
        ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{libs}/*", str(program)],
        input=json.dumps(requests).encode(),
        capture_output=True,
        check=False,
    )
    if done.returncode != 0:
        raise RuntimeError(done.stderr.decode())
    results: list[dict[str, Any]] = json.loads(done.stdout)
    return results
