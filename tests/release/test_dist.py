"""`make dist` builds files that work outside the checkout."""

import json
import os
import subprocess
import sys
import tarfile

import pytest

from bridge import __version__
from tests.release.parts import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


def _run(*command, cwd):
    clean = {k: v for k, v in os.environ.items() if not k.startswith(("PYTHON", "MAKE", "BRIDGE_"))}
    done = subprocess.run(command, cwd=cwd, env=clean, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_files_are_complete_and_the_wheel_runs_the_demo(tmp_path):
    dist = tmp_path / "dist"
    _run("make", "dist", f"DIST={dist}", cwd=ROOT)
    wheel, source = (
        f"journal_bridge-{__version__}{end}" for end in ("-py3-none-any.whl", ".tar.gz")
    )
    chart, bill = (f"journal-bridge-{__version__}{end}" for end in (".tgz", ".cdx.json"))
    checked = _run("sha256sum", "--check", "SHA256SUMS", cwd=dist).splitlines()
    assert sorted(checked) == sorted(f"{name}: OK" for name in (wheel, source, chart, bill))

    with tarfile.open(dist / chart) as archive:
        assert "journal-bridge/values.schema.json" in archive.getnames()
    text = (dist / bill).read_text()
    names = {component["name"].lower() for component in json.loads(text)["components"]}
    assert {"confluent-kafka", "psycopg", "pymysql"} <= names
    assert not {"pytest", "pip"} & names
    assert str(tmp_path) not in text

    _run(sys.executable, "-m", "venv", "env", cwd=tmp_path)
    _run("env/bin/pip", "install", "-q", dist / wheel, cwd=tmp_path)
    assert "delivered" in _run("env/bin/bridge", "demo", cwd=tmp_path)
