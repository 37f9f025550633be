"""Programs written against 1.1.0's public modules still find their names and parameters."""

import importlib
from collections import defaultdict
from pathlib import Path

import pytest

from tests.upgrade.public_api import PUBLIC, describe

_RELEASED = defaultdict(dict)
for _line in Path(__file__).with_name("public_api.txt").read_text().splitlines():
    _module, _name, *_parameters = _line.split()
    _RELEASED[_module][_name] = _parameters


@pytest.mark.parametrize("module", _RELEASED)
def test_released_names_and_parameters_exist(module):
    missing = []
    for name, released in _RELEASED[module].items():
        current = describe(module, name.partition(".")[0]).get(name)
        if current is None or [one for one in current if one in released] != released:
            missing.append((name, released, current))
    assert missing == []


def test_the_manual_lists_each_released_module_and_only_modules_with_public_names():
    assert _RELEASED.keys() <= set(PUBLIC)
    assert [name for name in PUBLIC if not importlib.import_module(name).__all__] == []
