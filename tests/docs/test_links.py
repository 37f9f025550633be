"""Links resolve, and the commands and pages that are mentioned exist."""

import re
from pathlib import Path

import pytest

from bridge.cli.group import bridge
from bridge.config import load_config
from tests.docs.pages import (
    broken_links,
    headings,
    markdown_files,
    numbered_headings,
    sections,
    unknown_commands,
)

_ROOT = Path(__file__).parents[2]
_PAGES = markdown_files(_ROOT)
_TEXT = (".py", ".sql", ".yaml", ".json", ".tpl", ".txt", ".html")


def _read(path: Path) -> str:
    return path.read_text(encoding="utf-8")


def _name(path: Path) -> str:
    return str(path.relative_to(_ROOT))


def test_the_pages_are_found() -> None:
    found = {_name(path) for path in _PAGES}
    assert {
        "README.md",
        "ARCHITECTURE.md",
        "docs/guarantees.md",
        "docs/operations/deploy.md",
    } <= found


@pytest.mark.parametrize("page", _PAGES, ids=_name)
def test_links_lead_to_files_and_headings(page: Path) -> None:
    assert broken_links(page, _read(page)) == []


@pytest.mark.parametrize("page", _PAGES, ids=_name)
def test_commands_and_options_exist(page: Path) -> None:
    assert unknown_commands(bridge, _read(page)) == []


def test_pages_named_outside_the_manual_exist() -> None:
    folders = ("bridge", "benchmarks", "examples", "helm", "tests")
    files = [path for name in folders for path in (_ROOT / name).rglob("*") if path.suffix in _TEXT]
    files += [_ROOT / "Makefile", *_ROOT.glob("*.mk")]
    links = " ".join(
        f"[{_name(path)}]({link})"
        for path in files
        for link in re.findall(r"(?<![\w/.])docs/[\w/.-]+\.md(?:#[\w-]+)?", _read(path))
    )
    assert broken_links(_ROOT / "README.md", links) == []


@pytest.mark.parametrize("page", _PAGES, ids=_name)
def test_source_paths_exist(page: Path) -> None:
    paths = re.findall(r"`((?:bridge|tests|benchmarks|schemas)/[\w/.-]*)`", _read(page))
    assert [path for path in paths if not (_ROOT / path).exists()] == []


def test_the_architecture_shows_the_tree() -> None:
    block = _read(_ROOT / "ARCHITECTURE.md").split("```")[1]
    parents, shown = [], set()
    for indent, name in re.findall(r"(?m)^( *)(\S+)", block):
        parents[len(indent) // 2 :] = [name]
        shown.add(_ROOT.joinpath(*parents))
    assert [path for path in shown if not path.exists()] == []
    assert {path.parent for path in _ROOT.glob("bridge/*/__init__.py")} <= shown


def test_every_page_is_linked_from_another() -> None:
    linked = {
        (page.parent / target).resolve()
        for page in _PAGES
        for target in re.findall(r"\]\(([^)#]+\.md)", _read(page))
    }
    assert [_name(page) for page in _PAGES if page.resolve() not in linked] in ([], ["README.md"])


@pytest.mark.parametrize("file", sorted((_ROOT / "examples").glob("*.yaml")), ids=_name)
def test_the_configurations_of_the_examples_are_accepted(file: Path) -> None:
    assert load_config(file, {}).journals


def test_both_languages_have_the_same_sections_code_and_numbers() -> None:
    english, german = (_read(_ROOT / "docs" / f"guarantees{end}.md") for end in ("", ".de"))
    numbers = numbered_headings(english)
    assert numbers == [str(i) for i in range(1, len(numbers) + 1)]
    assert len(numbers) > 10
    assert numbered_headings(german) == numbers
    assert _facts(german) == _facts(english)


def _facts(text: str) -> list[tuple[int, set[str]]]:
    """Return each section's count of items and rows, and its code spans and numbers."""
    return [
        (
            len(re.findall(r"^[-|] ", body, re.MULTILINE)),
            set(re.findall(r"`[^`]+`|\d+", re.sub(r"(?<=\d)[.,](?=\d{3})", "", body))),
        )
        for body in sections(text, 2).values()
    ]


def test_every_decision_is_listed() -> None:
    folder = _ROOT / "docs" / "decisions"
    listed = _read(folder / "README.md")
    assert [p.name for p in folder.glob("0*.md") if f"]({p.name})" not in listed] == []


@pytest.mark.parametrize(
    ("text", "broken"),
    [
        ("[a](nowhere.md)", ["nowhere.md"]),
        ("[a](page.md#none)", ["page.md#none"]),
        ("[a](#none)", ["#none"]),
        ("# One two\n[a](#one-two) [b](page.md#1-first-thing) [c](https://example.org/x)", []),
        ("`[a](nowhere.md)`\n```\n[b](nowhere.md)\n```", []),
    ],
)
def test_broken_links_are_detected(tmp_path: Path, text: str, broken: list[str]) -> None:
    (tmp_path / "page.md").write_text("## 1. First thing\n")
    here = tmp_path / "here.md"
    here.write_text(text)
    assert broken_links(here, text) == broken


@pytest.mark.parametrize(
    ("text", "unknown"),
    [
        ("`bridge explode`", ["explode"]),
        ("`bridge relay --faster`", ["relay --faster"]),
        ("```sh\nbridge config hide   # comment\n```", ["config hide"]),
        ("```sh\nbridge -c a.yaml relay --journal orders\nbridge init --dry-run\n```", []),
        ("`bridge config show [--json]`, `/opt/bin/bridge --log-level debug relay`", []),
        ("`bridge.writer`, the bridge explodes", []),
    ],
)
def test_unknown_commands_are_detected(text: str, unknown: list[str]) -> None:
    assert unknown_commands(bridge, text) == unknown


def test_anchors_are_generated_as_on_github() -> None:
    text = "# A, b & `c` (d)\n```\n# not one\n```\n## 1. Größe\n"
    assert headings(text) == {"a-b--c-d", "1-größe"}
