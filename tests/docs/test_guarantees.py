"""Each guarantee names its tests in the testing page, and continuous integration runs them."""

import re
import subprocess
import sys
from pathlib import Path

from tests.docs.guarantees import PROOFS, leading_tests, named_tests, table_rows
from tests.docs.pages import sections

_ROOT = Path(__file__).parents[2]
_GUARANTEES = sections((_ROOT / "docs/guarantees.md").read_text(), 2)


def _collected_by_ci(files):
    """Return the ids of the tests in these files that a target of `.ci/run` selects."""
    makefile = (_ROOT / "Makefile").read_text()
    targets = re.findall(r"^make (\S+)$", (_ROOT / ".ci/run").read_text(), re.MULTILINE)
    recipes = dict(re.findall(r"^([\w-]+):.*\n((?:\t.*\n)+)", makefile, re.MULTILINE))
    run = "".join(recipes.get(target, "") for target in targets)
    selection = " or ".join(f"({one})" for one in re.findall(r"\$\(EVERYDAY\) -m '(.+)'", run))
    assert selection, "no target of .ci/run selects tests by their markers"
    ignored = tuple(f"{folder}/" for folder in re.findall(r"--ignore (\S+)", makefile))
    paths = sorted(file for file in files if not file.startswith(ignored))
    options = ("--collect-only", "--verbosity=-1", "-m", selection)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options, *paths],
        cwd=_ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return set(done.stdout.splitlines())


def test_each_promise_has_an_entry():
    first_list = re.search(r"^- .*?\n\n", _GUARANTEES["1. The promise"], re.MULTILINE | re.DOTALL)
    promises = re.findall(r"^- (?:\*\*)?([^.]+)", first_list[0], re.MULTILINE)
    entries = re.findall(r"^\| \*\*(.+?)\*\*", PROOFS["The promise"], re.MULTILINE)
    assert set(entries) == set(promises)


def test_each_crash_and_outage_has_an_entry():
    failures = table_rows(_GUARANTEES["3. Crashes and outages"])
    assert list(table_rows(PROOFS["Crashes and outages"])) == list(failures)


def test_each_task_page_has_an_entry():
    pages = [
        page for name in ("how-to", "operations") for page in (_ROOT / "docs" / name).glob("*.md")
    ]
    links = [f"(../{page.parent.name}/{page.name})" for page in pages]
    assert [link for link in links if link not in PROOFS["Tasks"]] == []


def test_continuous_integration_collects_each_named_test():
    named = named_tests() | leading_tests()
    assert named - _collected_by_ci({name.partition("::")[0] for name in named}) == set()
