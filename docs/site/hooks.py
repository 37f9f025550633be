"""MkDocs hooks: add the Python API reference, and the linked files outside ``docs/``.

Links are written as paths in the repository, so that they work there. In the site, the README is
the home page, and each other linked file outside ``docs/`` is a page under ``repository/``.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files

_ROOT = Path(__file__).parents[2]
_API = {
    "bridge.writer": ("cassandra", "dynamodb", "mongodb", "s3"),
    "bridge.projections": (),
    "bridge.testing": (),
    "bridge.errors": (),
    "bridge.config": (),
    "bridge.alembic": (),
    "bridge.opentelemetry": (),
    "bridge.django": ("testing",),
}
"""Public module → its public submodules."""

# Code is matched too, so that a link inside it is passed over.
_CODE_OR_LINK = re.compile(r"```.*?```|`[^`\n]*`|\]\((?!\w+:)(?P<path>[^)\s#]+)", re.DOTALL)


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the generated pages, and point all relative links at their targets in the site."""
    pending = {"README.md", *(f"docs/{page.src_uri}" for page in files.documentation_pages())}
    done: set[str] = set()
    while pending:
        path = pending.pop()
        done.add(path)
        text, linked = _with_site_links(path, _as_markdown(path))
        if page := files.get_file_from_path(_site_path(path)):
            page.content_string = text
        else:
            files.append(File.generated(config, _site_path(path), content=text))
        outside = {one for one in linked if not one.startswith("docs/")}
        pending |= {one for one in outside - done if (_ROOT / one).is_file()}
    for module, submodules in _API.items():
        text = f"# {module}\n\n::: {module}\n"
        for name in submodules:
            text += f"\n## {module}.{name}\n\n::: {module}.{name}\n"
            text += "    options: {heading_level: 3, members: [append]}\n"
        files.append(File.generated(config, f"api/{module}.md", content=text))
    return files


def _site_path(path: str) -> str:
    if path == "README.md":
        return "index.md"
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    return f"repository/{path.removesuffix('.md')}.md"


def _as_markdown(path: str) -> str:
    file = _ROOT / path
    text = file.read_text(encoding="utf-8")
    if file.suffix == ".md":
        return text
    return f"# {path}\n\n```{file.suffix.removeprefix('.')}\n{text}\n```\n"


def _with_site_links(path: str, text: str) -> tuple[str, set[str]]:
    """Return a page with the site's links, and the repository paths that it links to."""
    linked: set[str] = set()

    def rewrite(match: re.Match[str]) -> str:
        if match["path"] is None:
            return match[0]
        target = posixpath.normpath(posixpath.join(posixpath.dirname(path), match["path"]))
        linked.add(target)
        return "](" + posixpath.relpath(_site_path(target), posixpath.dirname(_site_path(path)))

    return _CODE_OR_LINK.sub(rewrite, text), linked
