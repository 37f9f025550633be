"""examples/shop runs as its README says."""

import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from tests.docs.pages import code_blocks
from tests.services.ports import reserve_port

_EXAMPLE = Path(__file__).parents[2] / "examples" / "shop"
_MORE_REQUESTS = """
status() { curl -s -o /dev/null -w 'status %{http_code}\\n' "$@"; }
orders=http://127.0.0.1:$PORT/orders unknown=00000000-0000-0000-0000-000000000000
status $orders/$id
status $orders/$unknown
for order in $id $unknown; do
  status -H 'Content-Type: application/json' -d '{"method": "cash"}' $orders/$order/payment
done
"""


@pytest.mark.extended
def test_the_readme_runs_as_printed(database_url, kafka, app, tmp_path, request):
    port = reserve_port()
    request.addfinalizer(port.release)
    folder = shutil.copytree(_EXAMPLE, tmp_path / "shop", ignore=shutil.ignore_patterns(".*"))
    readme = (folder / "README.md").read_text(encoding="utf-8")
    _install, *blocks, stop = code_blocks(readme, "sh")
    script = "".join([*blocks, _MORE_REQUESTS, stop])
    for old, new in [
        ("shop@localhost/shop", database_url.split("://")[1]),
        ("localhost:9092", kafka.bootstrap_servers),
        ("PORT=8000", f"PORT={port.number}"),
    ]:
        assert script.count(old) == 1
        script = script.replace(old, new)
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(("BRIDGE_", "PYTEST_"))}
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    log = tmp_path / "output"
    with log.open("w") as output:
        shell = subprocess.Popen(
            ["bash", "-e", "-c", script],
            cwd=folder,
            env={**inherited, "PATH": path, "BRIDGE_APP": app, "no_proxy": "127.0.0.1"},
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        try:
            with suppress(subprocess.TimeoutExpired):
                shell.wait(150)
        finally:
            with suppress(ProcessLookupError):  # a failed script leaves its two servers running
                os.killpg(shell.pid, signal.SIGKILL)
            shell.wait()
    printed = log.read_text()
    assert shell.returncode == 0, printed
    (expected,) = code_blocks(readme, "text")
    assert expected in re.sub(r'"id":"[0-9a-f-]{36}"', '"id":"…"', printed), printed
    assert "No new upgrade operations detected" in printed
    assert "1 passed" in printed
    assert re.findall(r"status (\d+)\n", printed) == ["200", "404", "409", "404"]
    assert "Application shutdown complete" in printed
