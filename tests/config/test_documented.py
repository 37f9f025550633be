"""The configuration reference names every key, default, bound and refused property."""

from pathlib import Path

import annotated_types
import pytest

from bridge.config import Journal, Kafka, Relay, Topics
from bridge.config.key_paths import known_paths
from bridge.config.models import Section, Service
from bridge.config.properties import REFUSED

TEXT = (Path(__file__).parents[2] / "docs/reference/configuration.md").read_text(encoding="utf-8")


def row_of(section: str, key: str) -> str:
    body = TEXT.split(f"\n## {section}\n")[1].split("\n## ")[0]
    rows = [line for line in body.splitlines() if line.startswith(f"| `{key}` |")]
    assert len(rows) == 1, f"{section}: {key}"
    return rows[0]


def test_every_key_has_a_row() -> None:
    for path in known_paths(("NAME",)):
        if len(path) <= 3:  # durability's own key is explained in its row
            row_of(".".join(path[:-1]) or "Top level", path[-1])


def test_every_nested_key_is_named() -> None:
    assert [
        path for path in known_paths(("NAME",)) if f"{path[-1]}`" not in TEXT.replace(": N}", "")
    ] == []


@pytest.mark.parametrize(
    ("title", "section"), [("relay", Relay), ("topics", Topics), ("service", Service)]
)
def test_defaults_and_bounds_are_those_of_the_model(title: str, section: type[Section]) -> None:
    for name, field in section.model_fields.items():
        row = row_of(title, name)
        if isinstance(field.default, int):
            assert f"| {str(field.default).lower()} |" in row
        least = [bound.ge for bound in field.metadata if isinstance(bound, annotated_types.Ge)]
        most = [bound.le for bound in field.metadata if isinstance(bound, annotated_types.Le)]
        if least or most:
            ((low,), (high,)) = least, most
            assert row.endswith(f"| {low} to {high} |")


@pytest.mark.parametrize(("title", "section"), [("kafka", Kafka), ("journals.NAME", Journal)])
def test_required_keys_are_marked(title: str, section: type[Section]) -> None:
    derived = {"table", "source"}
    for name, field in section.model_fields.items():
        required = field.is_required() and name not in derived
        assert ("| required |" in row_of(title, field.alias or name)) is required


@pytest.mark.parametrize("name", REFUSED)
def test_every_refused_property_is_listed(name: str) -> None:
    assert f"`{name}`" in TEXT
