"""Describe the public Python API, one line for each name, method, field and parameter.

`python -m tests.upgrade.public_api`, run against a release, prints the list that
`test_public_api.py` holds later versions to. A name leaves the list only together with an entry in
the changelog that gives its replacement.
"""

import dataclasses
import enum
import importlib
import inspect
import re
from pathlib import Path

_PAGE = Path(__file__).parents[2] / "docs" / "reference" / "python.md"
_FIRST_CELLS = re.findall(r"^\| (`.*?) \|", _PAGE.read_text(encoding="utf-8"), re.MULTILINE)
PUBLIC = [name.strip("`") for cell in _FIRST_CELLS for name in cell.split(", ")]


def _parameters(function):
    if isinstance(function, enum.EnumType):  # its signature is Python's, and differs by version
        return []
    try:
        return [name for name in inspect.signature(function).parameters if name != "self"]
    except TypeError, ValueError:
        return []


def _members(cls):
    names = {
        name for base in cls.__mro__ if base.__module__.startswith("bridge") for name in vars(base)
    }
    names |= set(getattr(cls, "model_fields", ()))
    if dataclasses.is_dataclass(cls):
        names |= {field.name for field in dataclasses.fields(cls)}
    return sorted(name for name in names if not name.startswith("_"))


def describe(module, name):
    """Return {dotted name: parameters} of a module's attribute and, for a class, its members."""
    value = getattr(importlib.import_module(module), name)
    ours = getattr(value, "__module__", "").startswith("bridge")
    found = {name: _parameters(value) if ours else []}
    if ours and inspect.isclass(value):
        found |= {
            f"{name}.{one}": _parameters(getattr(value, one, None)) for one in _members(value)
        }
    return found


if __name__ == "__main__":
    for module in PUBLIC:
        for name in importlib.import_module(module).__all__:
            for dotted, parameters in describe(module, name).items():
                print(module, dotted, *parameters)
