"""bridge behaves the same whoever calls it: no module reads a caller's frame."""

import re
from pathlib import Path

import bridge

_READS_THE_STACK = re.compile(
    r"\b(_getframe\w*|currentframe|inspect\.stack|walk_stack|extract_stack|f_back)\b"
    r"|from inspect import .*\bstack\b"
)


def test_no_module_reads_a_callers_frame():
    modules = list(Path(bridge.__file__).parent.rglob("*.py"))
    assert modules
    assert [path for path in modules if _READS_THE_STACK.search(path.read_text("utf-8"))] == []
