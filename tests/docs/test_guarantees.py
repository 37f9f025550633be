"""Each guarantee names its tests in the testing page, and continuous integration runs them."""

import re
import subprocess
import sys
from pathlib import Path

from tests.docs.pages import sections

_ROOT = Path(__file__).parents[2]
_GUARANTEES = sections((_ROOT / "docs/guarantees.md").read_text(), 2)
_PROOFS = sections((_ROOT / "docs/development/testing.md").read_text(), 3)


def _rows(text):
    """Return the second cell of each row of a section's only table, by its first cell."""
    _head, _rule, *rows = (line for line in text.splitlines() if line.startswith("|"))
    return dict(row.removeprefix("| ").removesuffix(" |").split(" | ") for row in rows)


def _named_tests():
    names = set()
    for title in ("The promise", "Crashes and outages"):
        for guarantee, cell in _rows(_PROOFS[title]).items():
            assert re.fullmatch(r"`[^`]+`(<br>`[^`]+`)*", cell), f"{guarantee} names no tests"
            names.update(f"tests/{name.strip('`')}" for name in cell.split("<br>"))
    return names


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
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", selection, *paths],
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
    entries = re.findall(r"^\| \*\*(.+?)\*\*", _PROOFS["The promise"], re.MULTILINE)
    assert set(entries) == set(promises)


def test_each_crash_and_outage_has_an_entry():
    failures = _rows(_GUARANTEES["3. Crashes and outages"])
    assert list(_rows(_PROOFS["Crashes and outages"])) == list(failures)


def test_continuous_integration_collects_each_named_test():
    named = _named_tests()
    assert named - _collected_by_ci({name.partition("::")[0] for name in named}) == set()
