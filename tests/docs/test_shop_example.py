"""examples/shop and examples/django_shop run as their READMEs say."""

import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

from tests.docs.pages import code_blocks
from tests.services.ports import reserve_port

_EXAMPLES = Path(__file__).parents[2] / "examples"
_MORE_REQUESTS = """
status() { curl -s -o /dev/null -w 'status %{http_code}\\n' "$@"; }
orders=http://127.0.0.1:$PORT/orders unknown=00000000-0000-0000-0000-000000000000
status $orders/$id
status $orders/$unknown
for order in $id $unknown; do
  status -H 'Content-Type: application/json' -d '{"method": "cash"}' $orders/$order/payment
done
"""
_MORE_FOR_DJANGO = """
echo "$(curl -sf http://127.0.0.1:$PORT/customers/ada) after the reset"
curl -s -o /dev/null -w 'status %{http_code}\\n' -d '{"customer": 1}' http://127.0.0.1:$PORT/orders
python manage.py makemigrations --check
"""


@pytest.fixture
def run_readme(database_url, kafka, app, tmp_path):
    """Return a function that runs an example's README, for its real and its shown output."""
    port = reserve_port()
    yield partial(_run_readme, database_url, kafka, app, tmp_path, port)
    port.release()


def _run_readme(database_url, kafka, app, tmp_path, port, example, more):
    hidden = shutil.ignore_patterns(".*")
    folder = shutil.copytree(_EXAMPLES / example, tmp_path / example, ignore=hidden)
    readme = (folder / "README.md").read_text(encoding="utf-8")
    _install, *blocks, stop = code_blocks(readme, "sh")
    script = "".join([*blocks, more, stop])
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
            with suppress(ProcessLookupError):  # a failed script leaves its servers running
                os.killpg(shell.pid, signal.SIGKILL)
            shell.wait()
    printed = log.read_text()
    assert shell.returncode == 0, printed
    (expected,) = code_blocks(readme, "text")
    return printed, expected


def test_the_readme_runs_as_printed(run_readme):
    printed, expected = run_readme("shop", _MORE_REQUESTS)
    assert expected in re.sub(r'"id":"[0-9a-f-]{36}"', '"id":"…"', printed), printed
    assert "No new upgrade operations detected" in printed
    assert "1 passed" in printed
    assert re.findall(r"status (\d+)\n", printed) == ["200", "404", "409", "404"]
    assert "Application shutdown complete" in printed


def test_the_django_readme_runs_as_printed(run_readme):
    printed, expected = run_readme("django_shop", _MORE_FOR_DJANGO)
    assert [line for line in expected.splitlines() if line not in printed] == [], printed
    assert '"orders": 2, "spent_cents": 2490} after the reset' in printed
    assert "status 400" in printed
    assert "Ran 2 tests" in printed
    assert "No changes detected" in printed
