"""The README's commands and the examples in the manual of 1.1.0 run unchanged on this code."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.hand_over import Guide, either_way, follow, polled_on_mysql, polled_on_postgresql
from tests.docs.pages import code_blocks
from tests.upgrade.releases import RELEASES

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

_ROOT = Path(__file__).parents[2]


def _check_out(folder):
    """Fill a folder with that release's manual, examples and tests, and with this code."""
    command = ["git", "archive", RELEASES["1.1.0"], ":!bridge", ":!schemas"]
    archive = subprocess.check_output(command, cwd=_ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
    for name in ("bridge", "schemas"):
        (folder / name).symlink_to(_ROOT / name)


def _run(folder, kafka, *tests):
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(("PYTEST", "BRIDGE_TEST"))}
    own = {"PYTHONPATH": str(folder), "BRIDGE_TEST_KAFKA": kafka.bootstrap_servers}
    command = [sys.executable, "-m", "pytest", "-q", "-m", "not (slow or stores)", *tests]
    subprocess.run(command, cwd=folder, env=inherited | own, check=True)


def test_the_pages_and_examples_run(kafka, tmp_path):
    """Today's tests run them, because that release's fixtures use internal modules."""
    _check_out(tmp_path)
    shutil.rmtree(tmp_path / "tests")
    for name in ("tests", "docs/development"):
        shutil.copytree(_ROOT / name, tmp_path / name, dirs_exist_ok=True)
    shutil.copy(_ROOT / "pyproject.toml", tmp_path)
    _run(
        tmp_path,
        kafka,
        *tmp_path.glob("tests/docs/test_*_page.py"),
        "tests/docs/test_code_blocks.py::test_the_readme_publishes_the_record_that_it_shows",
        "tests/docs/test_code_blocks.py::test_getting_started_ends_with_the_printed_read_model",
        "tests/docs/test_shop_example.py",
        "tests/writer/test_guide.py",
        "tests/projections/test_command.py::test_it_exits_when_caught_up_or_at_a_signal",
    )


def _guide(database):
    command = ["git", "show", f"{RELEASES['1.1.0']}:docs/how-to/poller-{database}.md"]
    page = subprocess.check_output(command, cwd=_ROOT, encoding="utf-8")
    page = re.sub(r"(?m)^   (?=[^ ])", "", page)  # the blocks of a numbered list
    table, roles, mark_all, delete_all = code_blocks(page, "sql")
    discover, init, first_start, relay, check, *going_back = code_blocks(page, "sh")
    list_parked, publish_the_rest, uninstall = going_back
    return Guide(
        table=table,
        settings=code_blocks(page, "ini")[0],
        roles=roles,
        discover=discover,
        proof=code_blocks(page, "text")[0],
        configuration=code_blocks(page, "yaml")[0],
        shadow="",
        init=init,
        first_start=first_start,
        relay=relay,
        check=check,
        list_parked=list_parked,
        acknowledge="bridge acknowledge discarded",  # a step of the changelog
        publish_the_rest=publish_the_rest,
        mark_all=mark_all,
        delete_all=delete_all,
        uninstall=uninstall,
    )


@either_way
def test_the_guide_for_postgresql_runs(private_postgres, kafka, app, tmp_path, log, deletes):
    way = {"log": log, "deletes": deletes}
    guide = _guide("postgresql")
    guide, outbox = polled_on_postgresql(guide, private_postgres, kafka, app, tmp_path, **way)
    follow(guide, outbox, tmp_path, **way)


@either_way
def test_the_guide_for_mysql_runs(private_mysql, kafka, app, tmp_path, log, deletes):
    way = {"log": log, "deletes": deletes}
    guide, outbox = polled_on_mysql(_guide("mysql"), private_mysql, kafka, app, tmp_path, **way)
    follow(guide, outbox, tmp_path, **way)
