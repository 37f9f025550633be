"""The shell blocks of the README and of docs/getting-started.md run as printed.

tests/cluster runs the README's Helm block.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import psycopg
import pytest

from bridge.config import load_config
from bridge.journals.registry import open_installer, open_journal
from tests.docs.pages import code_blocks, sections

_ROOT = Path(__file__).parents[2]
_README = (_ROOT / "README.md").read_text(encoding="utf-8")
_GUIDE = (_ROOT / "docs" / "getting-started.md").read_text(encoding="utf-8")


def _run(script, folder, **variables):
    """Run a script with this environment's programs, and return its standard output."""
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(("BRIDGE_", "MAKE"))}
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    done = subprocess.run(
        ["bash", "-e", "-c", script],
        cwd=folder,
        env={**inherited, "PATH": path, **variables},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def _replaced(text, old, new):
    assert text.count(old) == 1
    return text.replace(old, new)


def _guide(database_url, kafka, app):
    """Return the guide's installation block, and all later blocks set to the test's servers."""
    install, *blocks = code_blocks(_GUIDE, "sh")
    script = _replaced(
        "".join(blocks), "://shop@localhost/shop", "://" + database_url.split("://")[1]
    )
    script = _replaced(script, "localhost:9092", kafka.bootstrap_servers)
    # `discover` names the first app after the database, which is `shop` in the guide.
    return install, _replaced(script, "app: store", f"app: {app}")


@pytest.fixture
def checkout(tmp_path):
    """A copy of the files that an installation needs, without an environment."""
    for name in ("bridge", "schemas"):
        shutil.copytree(_ROOT / name, tmp_path / name, ignore=shutil.ignore_patterns("__pycache__"))
    makefiles = ("Makefile", "helm.mk", "release.mk")
    for name in (*makefiles, "pyproject.toml", "constraints.txt", "README.md", "LICENSE"):
        shutil.copy(_ROOT / name, tmp_path)
    return tmp_path


def test_no_block_escapes_these_tests():
    assert re.findall(r"^```(\w+)", _README, re.MULTILINE) == ["sql", "sh", "text", "sh", "sh"]
    assert set(re.findall(r"^```(\w+)", _GUIDE, re.MULTILINE)) == {"sh", "text"}


def _follow_the_readme(database_url, kafka, app, folder):
    """Return the record that its commands print, and require that `check` has no warning."""
    (table,) = code_blocks(_README, "sql")
    with psycopg.connect(database_url) as conn:
        conn.execute(_replaced(table, "orders", f"{app}.orders"))
    script = _replaced(code_blocks(_README, "sh")[0], "orders", f"{app}.orders")
    script = _replaced(script, "postgresql://shop@localhost/shop", database_url)
    script = _replaced(script, "localhost:9092", kafka.bootstrap_servers)
    printed = _run(f"exec 2> >(tee stderr.txt >&2)\n{script}", folder).splitlines()[-1]
    checked = json.loads(_run("bridge check --connect --json", folder, DATABASE_URL=database_url))
    assert [found for found in checked["checks"] if found["level"] in ("warning", "error")] == []
    return printed


def test_the_readme_publishes_the_record_that_it_shows(database_url, kafka, app, tmp_path):
    (shown,) = code_blocks(_README, "text")
    printed = _follow_the_readme(database_url, kafka, app, tmp_path)
    numbers = re.compile(r"\d{4,}\S*")  # the id and the time come from the clock
    assert numbers.sub("", printed) == numbers.sub("", shown.strip()), printed


@pytest.mark.parametrize("wal_level", ["replica", "logical"])
def test_the_readme_works_with_default_settings(private_postgres, kafka, app, tmp_path, wal_level):
    server = private_postgres({"wal_level": wal_level, "max_slot_wal_keep_size": "-1"})
    printed = _follow_the_readme(server.create_database(), kafka, app, tmp_path)
    assert "order-1/1  OrderPaid" in printed
    assert "install: outbox" in (tmp_path / "bridge.yaml").read_text()
    assert "ALTER SYSTEM SET" in (tmp_path / "stderr.txt").read_text()


def _require_read_model_and_clean_up(printed, database_url):
    (expected,) = code_blocks(_GUIDE, "text")
    _, read_model, clean_up = printed.partition(expected)
    assert read_model, printed
    assert all(line.startswith("journal ") for line in clean_up.splitlines()), clean_up
    assert "removed replication slot" in clean_up
    assert clean_up.count("Kafka keeps the topics") == clean_up.count(": uninstalled\n") == 2
    with psycopg.connect(database_url) as conn:
        slots = "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"
        assert conn.execute(slots).fetchall() == []
        assert conn.execute("SELECT pubname FROM pg_publication").fetchall() == []
        assert conn.execute("SELECT tgname FROM pg_trigger WHERE NOT tgisinternal").fetchall() == []


def test_getting_started_ends_with_the_printed_read_model(database_url, kafka, app, tmp_path):
    _, script = _guide(database_url, kafka, app)
    _require_read_model_and_clean_up(_run(script, tmp_path), database_url)


def test_the_insert_for_other_languages_is_an_event(database_url, app, tmp_path):
    page = (_ROOT / "docs" / "writing-events.md").read_text(encoding="utf-8")
    (insert,) = code_blocks(sections(page, 2)["Other languages"], "sql")
    journal = {"url": database_url, "layout": "bridge"}
    brokers = {"bootstrap_servers": "kafka.invalid:9092"}
    path = tmp_path / "bridge.yaml"
    path.write_text(json.dumps({"app": app, "kafka": brokers, "journals": {"orders": journal}}))
    config = load_config(path, {})
    open_installer(config, "orders").install(None)
    with psycopg.connect(database_url) as conn:
        conn.execute(insert)
    with closing(open_journal(config, "orders", config.relay.page_limits)) as reader:
        position, rows = reader.attach(None).position, []
        while not rows:
            read = reader.read(position, settle=True)
            position, rows = read.end, read.rows
    found = [(row.persistence_id, json.loads(row.payload), row.tags) for row in rows]
    assert found == [("order-1", {"total": 20}, ("orders",))]


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_getting_started_works_with_its_own_installation(database_url, kafka, app, checkout):
    install, script = _guide(database_url, kafka, app)
    _require_read_model_and_clean_up(_run(install + script, checkout, PYTHONPATH=""), database_url)


def test_the_readme_runs_the_demo_and_the_tests(checkout):
    demo, test = code_blocks(_README, "sh")[1].splitlines()
    # The demo runs in this environment; `-o` skips the installation.
    as_installed = f"VENV='{sys.prefix}' -o '{sys.prefix}/.runnable'"
    assert "delivered" in _run(demo.partition("#")[0] + as_installed, checkout)
    assert "pytest" in _run(test.partition("#")[0] + "--dry-run", checkout)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_make_demo_installs_no_extras_and_no_test_tools(checkout):
    demo, _ = code_blocks(_README, "sh")[1].splitlines()
    _run(demo, checkout, PYTHONPATH="")
    installed = _run(".venv/bin/python -m pip freeze", checkout, PYTHONPATH="")
    assert re.findall(r"^(?:pytest|ruff|psycopg|boto3)==", installed, re.MULTILINE) == []
