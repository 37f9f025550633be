"""The tables of the testing page that name the tests of each guarantee."""

import re
from functools import cache
from pathlib import Path

from tests.docs.pages import sections

__all__ = ["PROOFS", "named_tests", "table_rows"]

PROOFS = sections((Path(__file__).parents[2] / "docs/development/testing.md").read_text(), 3)


def table_rows(text):
    """Return the second cell of each row of a section's only table, by its first cell."""
    _head, _rule, *rows = (line for line in text.splitlines() if line.startswith("|"))
    return dict(row.removeprefix("| ").removesuffix(" |").split(" | ") for row in rows)


@cache
def named_tests():
    """Return the pytest ids of the tests that the page names."""
    names = set()
    for title in ("The promise", "Crashes and outages"):
        for guarantee, cell in table_rows(PROOFS[title]).items():
            assert re.fullmatch(r"`[^`]+`(<br>`[^`]+`)*", cell), f"{guarantee} names no tests"
            names.update(f"tests/{name.strip('`')}" for name in cell.split("<br>"))
    return names
