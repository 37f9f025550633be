"""The tables of the testing page that name the tests of each guarantee and each task."""

import re
from functools import cache
from pathlib import Path

from tests.docs.pages import sections

__all__ = ["PROOFS", "leading_tests", "named_tests", "table_rows"]

PROOFS = sections((Path(__file__).parents[2] / "docs/development/testing.md").read_text(), 3)


def table_rows(text):
    """Return the second cell of each row of a section's only table, by its first cell."""
    _head, _rule, *rows = (line for line in text.splitlines() if line.startswith("|"))
    return dict(row.removeprefix("| ").removesuffix(" |").split(" | ") for row in rows)


def _tests_by_row(*titles):
    for title in titles:
        for subject, cell in table_rows(PROOFS[title]).items():
            assert re.fullmatch(r"`[^`]+`(<br>`[^`]+`)*", cell), f"{subject} names no tests"
            yield [f"tests/{name.strip('`')}" for name in cell.split("<br>")]


@cache
def named_tests():
    """Return the pytest ids of all tests that the page names for a guarantee."""
    return {name for row in _tests_by_row("The promise", "Crashes and outages") for name in row}


@cache
def leading_tests():
    """Return the id of the first test of each guarantee and each task; `make test` runs these."""
    return {row[0] for row in _tests_by_row("The promise", "Crashes and outages", "Tasks")}
