"""The code of docs/modelling.md is a test module that passes."""

import runpy
from pathlib import Path

from tests.docs.pages import code_blocks

_PAGE = (Path(__file__).parents[2] / "docs" / "modelling.md").read_text(encoding="utf-8")


def test_the_tests_on_the_page_pass(tmp_path: Path) -> None:
    module = tmp_path / "modelling_page.py"
    module.write_text("\n".join(code_blocks(_PAGE, "python")))
    tests = [test for name, test in runpy.run_path(str(module)).items() if name.startswith("test_")]
    assert len(tests) == 2
    for test in tests:
        test()
