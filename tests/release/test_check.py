"""`make release-check` covers every suite, resumes, and trusts no result of other code."""

import re
import subprocess
import sys

import pytest

from tests.release.__main__ import check
from tests.release.parts import LONG_FILES, OWN_TARGETS, ROOT, parts
from tests.release.results import Results

_PARTS = {"first": ["first"], "second": ["second"]}


def _commit(root, name, text="x"):
    (root / name).parent.mkdir(exist_ok=True)
    (root / name).write_text(text)
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in (["add", name], [*identity, "commit", "-qm", name]):
        subprocess.run(["git", *arguments], cwd=root, check=True)


def _ran(root):
    log = root / "ran"
    found = log.read_text().split()
    log.write_text("")
    return found


@pytest.fixture
def root(tmp_path):
    subprocess.run(["git", "init", "-q", "-b", "main"], cwd=tmp_path, check=True)
    (tmp_path / "Makefile").write_text("first second:\n\techo $@ >> ran; test ! -e $@.fails\n")
    _commit(tmp_path, "bridge/a.py")
    return tmp_path


def test_a_second_run_repeats_only_what_has_failed(root, capfd):
    (root / "first.fails").touch()
    assert (check(root, _PARTS), _ran(root)) == (False, ["first", "second"])
    assert re.search(r"first \| failed \| \w{7}.*\n\| second \| passed", capfd.readouterr().out)
    assert (check(root, _PARTS, []), _ran(root)) == (False, [])
    (root / "first.fails").unlink()
    assert (check(root, _PARTS), _ran(root)) == (True, ["first"])


def test_a_change_of_the_product_outdates_a_result_and_one_of_the_docs_does_not(root):
    assert (check(root, _PARTS), _ran(root)) == (True, ["first", "second"])
    _commit(root, "README.md")
    assert (check(root, _PARTS), _ran(root)) == (True, [])
    _commit(root, "bridge/b.py")
    assert (check(root, _PARTS, ["second"]), _ran(root)) == (True, ["second"])
    assert (check(root, _PARTS), _ran(root)) == (True, ["first"])


def test_a_new_test_file_outdates_a_result_and_an_edited_one_does_not(root):
    assert (check(root, _PARTS), _ran(root)) == (True, ["first", "second"])
    _commit(root, "tests/test_a.py")
    assert (check(root, _PARTS), _ran(root)) == (True, ["first", "second"])
    _commit(root, "tests/test_a.py", "y")
    assert (check(root, _PARTS), _ran(root)) == (True, [])


def test_runs_side_by_side_keep_each_others_results(root):
    longer_run = Results(root)
    assert check(root, _PARTS, ["first"])
    longer_run.record("second", longer_run.commit(), passed=True, minutes=1)
    assert [Results(root).state(part) for part in _PARTS] == ["passed", "passed"]


def test_edited_code_is_refused(root):
    (root / "bridge/a.py").write_text("y")
    with pytest.raises(SystemExit, match="commit your changes"):
        check(root, _PARTS)


def _pytest_arguments(prefix):
    return [one[1][6:].split() for name, one in parts().items() if name.startswith(prefix)]


def test_each_test_file_and_each_seed_is_in_one_part():
    arguments = list(parts().values())
    files = [*LONG_FILES, *(file for one in _pytest_arguments("full-") for file in one)]
    everything = {str(path.relative_to(ROOT)) for path in (ROOT / "tests").rglob("test_*.py")}
    assert len(files) == len(set(files))
    assert {file.split("/")[1] for file in everything - set(files)} == set(OWN_TARGETS)
    ranges = [[int(word[6:]) for word in one[1:]] for one in arguments if one[0] == "simulate"]
    assert [seed for first, n in ranges for seed in range(first, first + n)] == list(range(10_000))


@pytest.mark.slow
def test_each_test_of_the_long_files_is_in_one_part():
    def collected(arguments):
        command = [sys.executable, "-m", "pytest", "--collect-only", "--verbosity=-1", *arguments]
        printed = subprocess.check_output(command, cwd=ROOT, text=True)
        return [line for line in printed.splitlines() if "::" in line]

    shared_out = [test for one in _pytest_arguments("long-") for test in collected(one)]
    assert sorted(shared_out) == sorted(collected(LONG_FILES)) != []


def test_each_part_is_a_target():
    makefiles = "".join((ROOT / name).read_text() for name in ("Makefile", "helm.mk"))
    targets = set(re.findall(r"^([\w-]+):", makefiles, re.MULTILINE))
    assert {one[0] for one in parts().values()} <= targets
