"""The code of docs/handlers.md is a test module that passes."""

import asyncio
import importlib
import sys
from pathlib import Path

import pytest

from tests.docs.pages import code_blocks

_PAGE = (Path(__file__).parents[2] / "docs" / "handlers.md").read_text(encoding="utf-8")


@pytest.mark.parametrize("header", ["", "from __future__ import annotations\n"])
def test_the_tests_on_the_page_pass(header, tmp_path, monkeypatch):
    (tmp_path / "handlers_page.py").write_text(header + "\n".join(code_blocks(_PAGE, "python")))
    monkeypatch.syspath_prepend(tmp_path)
    page = importlib.import_module("handlers_page")
    try:
        tests = [test for name, test in vars(page).items() if name.startswith("test_")]
        assert len(tests) == 2
        for test in tests:
            if (coroutine := test()) is not None:
                asyncio.run(coroutine)
    finally:
        del sys.modules["handlers_page"]
