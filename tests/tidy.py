"""The house rules as functions from source text to violations. `test_tidy` applies them."""

import ast
import re
import sys
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from functools import cache
from graphlib import CycleError, TopologicalSorter

__all__ = [
    "backend_violations",
    "command_violations",
    "core_violations",
    "forbidden_words",
    "import_cycles",
    "layer_violations",
    "orphans",
    "plural_twins",
    "print_violations",
    "public_names_violations",
    "repeated_class_names",
    "version_violations",
]

LAYERS: tuple[frozenset[str], ...] = (
    frozenset({"clock", "documents", "errors", "redact", "retry", "span_hooks"}),
    frozenset({"core"}),
    frozenset({"drivers", "layouts", "logs", "records"}),
    frozenset({"config", "writer"}),
    frozenset({"journals", "kafka"}),
    frozenset({"migrations"}),
    frozenset({"relay", "projections"}),
    frozenset({"admin", "alembic", "opentelemetry", "testing"}),
    frozenset({"reconcile"}),
    frozenset({"adopt"}),
    frozenset({"ops"}),
    frozenset({"demo", "service"}),
    frozenset({"cli"}),
    frozenset({"__main__", "django"}),
)
"""Parts of the package, lowest first. A part imports from itself and from lower layers only."""

ENTRY_MODULES = (
    "bridge",
    "bridge.__main__",
    "bridge.cli",
    "bridge.writer",
    "bridge.writer.cassandra",
    "bridge.writer.dynamodb",
    "bridge.writer.mongodb",
    "bridge.writer.s3",
    "bridge.projections",
    "bridge.alembic",
    "bridge.opentelemetry",
    "bridge.testing",
    "bridge.django",
    "bridge.django.apps",
    "bridge.django.management.commands.bridge",
    "bridge.django.management.commands.dumpdata",
    "bridge.django.migrations.0001_initial",
    "bridge.django.migrations.0002_models",
    "bridge.django.migrations.0003_format_7",
    "bridge.django.models",
    "bridge.django.testing",
)
"""What users run or import, tests of their own included: every other module has to be reached from
here."""

_BACKENDS = frozenset(
    f"bridge.journals.{name}"
    for name in ("cassandra", "dynamodb", "generic", "mongodb", "mysql", "postgres", "s3", "sqlite")
)
_RELEASED_TWICE = frozenset({"Event"})  # of bridge.writer and bridge.projections
_NAMED_FOR_DJANGO = frozenset({"Journal", "Migration"})  # a router's `model_name`; each migration

_IMPURE_MODULES = frozenset(
    [
        "asyncio",
        "io",
        "logging",
        "os",
        "pathlib",
        "random",
        "secrets",
        "shutil",
        "socket",
        "sqlite3",
        "subprocess",
        "tempfile",
        "threading",
        "time",
        "urllib",
        "uuid",
    ]
)
_IMPURE_FUNCTIONS = frozenset({"input", "open", "print"})
_CLOCK_METHODS = frozenset({"now", "today", "utcnow"})
_FORBIDDEN_WORDS = re.compile(rf"\b({'todo|fixme|xxx'.upper()})\b")  # not to find itself


_tree = cache(ast.parse)


@cache
def _nodes(source: str) -> list[ast.AST]:
    return list(ast.walk(_tree(source)))


def _imports(module: str, source: str) -> Iterator[str]:
    """Dotted names that a module imports; for ``from a import b`` both ``a`` and ``a.b``."""
    for node in _nodes(source):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            if node.level:
                raise ValueError(f"{module}: line {node.lineno}: relative import")
            yield node.module or ""
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def _called_names(source: str) -> Iterator[tuple[int, ast.expr]]:
    for node in _nodes(source):
        if isinstance(node, ast.Call):
            yield node.lineno, node.func


def _part(module: str) -> str | None:
    """Part of the package that a module belongs to; None for the package itself and strangers."""
    names = module.split(".")
    return names[1] if names[0] == "bridge" and len(names) > 1 else None


def _rank(part: str) -> int | None:
    return next((rank for rank, parts in enumerate(LAYERS) if part in parts), None)


def layer_violations(module: str, source: str) -> list[str]:
    """Imports from a higher layer or from a neighbour in the same one."""
    mine = _part(module)
    if mine is None:
        return []
    rank = _rank(mine)
    if rank is None:
        return [f"{module}: give bridge.{mine} a layer in tests/tidy.py"]
    imported = {part for name in _imports(module, source) if (part := _part(name)) is not None}
    ranks = {part: _rank(part) for part in imported - {mine}}
    return [
        f"{module}: must not import bridge.{part}"
        for part, other in sorted(ranks.items())
        if other is not None and other >= rank
    ]


def command_violations(module: str, source: str) -> list[str]:
    """Imports from one command's module or package in `bridge.ops` into another's."""
    if not module.startswith("bridge.ops."):
        return []
    own = module.split(".")[2]
    names = (name.split(".") for name in _imports(module, source))
    others = {name[2] for name in names if name[:2] == ["bridge", "ops"] and len(name) > 2} - {own}
    return [f"{module}: must not import the command {other}" for other in sorted(others)]


def core_violations(module: str, source: str) -> list[str]:
    """What makes a module of the core impure: foreign imports, clock, chance, I/O, await."""
    found = [
        f"{module}: imports {name}"
        for name in _imports(module, source)
        if not name.startswith(("bridge.core", "bridge.errors"))
        and ((top := name.split(".")[0]) in _IMPURE_MODULES or top not in sys.stdlib_module_names)
    ]
    for line, function in _called_names(source):
        match function:
            case ast.Name(id=name) if name in _IMPURE_FUNCTIONS:
                found.append(f"{module}: line {line}: calls {name}")
            case ast.Attribute(attr=name) if name in _CLOCK_METHODS:
                found.append(f"{module}: line {line}: calls .{name}")
    asynchronous = ast.AsyncFunctionDef | ast.Await
    found += [
        f"{module}: line {node.lineno}: asynchronous"
        for node in _nodes(source)
        if isinstance(node, asynchronous)
    ]
    return found


def print_violations(module: str, source: str) -> list[str]:
    """Calls of print outside the command line."""
    if _part(module) == "cli":
        return []
    return [
        f"{module}: line {line}: print"
        for line, function in _called_names(source)
        if isinstance(function, ast.Name) and function.id == "print"
    ]


def public_names_violations(module: str, source: str) -> list[str]:
    """Modules without `__all__`; one that holds only a docstring needs none."""
    body = _tree(source).body
    assigned = {
        target.id
        for node in body
        if isinstance(node, ast.Assign | ast.AnnAssign)
        for target in (node.targets if isinstance(node, ast.Assign) else [node.target])
        if isinstance(target, ast.Name)
    }
    only_docstring = all(isinstance(node, ast.Expr) for node in body)
    return [] if only_docstring or "__all__" in assigned else [f"{module}: no __all__"]


def orphans(sources: Mapping[str, str]) -> list[str]:
    """Modules that no entry module reaches; a module's dotted name as a string counts too."""
    reached: set[str] = set()
    waiting = [name for name in ENTRY_MODULES if name in sources]
    while waiting:
        module = waiting.pop()
        if module in reached:
            continue
        reached.add(module)
        strings = {
            node.value
            for node in _nodes(sources[module])
            if isinstance(node, ast.Constant) and isinstance(node.value, str)
        }
        names = {*_imports(module, sources[module]), *strings, module.rpartition(".")[0]}
        waiting += [name for name in names if name in sources]
    return [f"{module}: nothing reaches it" for module in sorted(sources.keys() - reached)]


def forbidden_words(name: str, text: str) -> list[str]:
    """Markers of work that was put off."""
    lines = enumerate(text.splitlines(), start=1)
    return [
        f"{name}: line {number}: {found[0]}"
        for number, line in lines
        if (found := _FORBIDDEN_WORDS.search(line))
    ]


def version_violations(version: str, changelog: str) -> list[str]:
    """A changelog whose newest section is not this version's, or that has a version twice.

    Changes under a heading without a number would ship under the number of the last release.
    """
    headings = re.findall(r"^## \[([^\]]+)\]", changelog, re.MULTILINE)
    if headings[:1] != [version]:
        return [f"CHANGELOG.md does not begin with a section for {version}"]
    return [f"CHANGELOG.md has {name} twice" for name in headings if headings.count(name) > 1]


def import_cycles(sources: Mapping[str, str]) -> list[str]:
    """One cycle of modules that import each other, if there is any; deferred imports count."""
    graph = {
        module: {name for name in _imports(module, source) if name in sources} - _packages(module)
        for module, source in sources.items()
    }
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        return [" <- ".join(error.args[1])]
    return []


def _packages(module: str) -> set[str]:
    """A module and the packages that contain it, which Python imports first in any case."""
    parts = module.split(".")
    return {".".join(parts[:length]) for length in range(1, len(parts) + 1)}


def backend_violations(module: str, source: str) -> list[str]:
    """Imports of a backend from outside its folder.

    The demo creates its own databases, and a migration extends its backend's installer.
    """
    if module == "bridge.journals.registry" or _part(module) in ("demo", "migrations"):
        return []
    imported = {package for name in _imports(module, source) for package in _packages(name)}
    others = (imported & _BACKENDS) - _packages(module)
    return [f"{module}: reach {backend} through the registry" for backend in sorted(others)]


def repeated_class_names(sources: Mapping[str, str]) -> list[str]:
    """Public class names that more than one module defines, except released ones."""
    counts = Counter(
        node.name
        for source in sources.values()
        for node in _tree(source).body
        if isinstance(node, ast.ClassDef) and not node.name.startswith("_")
    )
    allowed = _RELEASED_TWICE | _NAMED_FOR_DJANGO
    return [name for name, count in counts.items() if count > 1 and name not in allowed]


def plural_twins(modules: Collection[str]) -> list[str]:
    """Modules of one package whose names differ only by a plural."""
    return [f"{module} and {module}s" for module in modules if f"{module}s" in modules]
