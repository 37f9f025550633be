"""Keep the module names of released versions importable after their modules have moved.

The table covers the in-memory adapters, which applications use in their tests, the values that
those adapters take and return, the rules for a backend from outside, and the writer's modules.
"""

import sys
from collections.abc import Mapping, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Final

__all__ = ["install"]

_MOVED: Final[Mapping[str, str]] = {
    "bridge.core.cursor": "bridge.core.model.cursor",
    "bridge.core.paging": "bridge.core.model.paging",
    "bridge.core.positions": "bridge.core.model.positions",
    "bridge.core.rows": "bridge.core.model.rows",
    "bridge.core.snapshot": "bridge.core.model.pg_snapshot",
    "bridge.journals.base": "bridge.journals.ports.journal",
    "bridge.journals.memory_database": "bridge.journals.memory.database",
    "bridge.journals.memory_gaps": "bridge.journals.memory.gaps",
    "bridge.journals.memory_identity": "bridge.journals.memory.identity",
    "bridge.journals.memory_store": "bridge.journals.memory.store",
    "bridge.journals.memory_wal": "bridge.journals.memory.wal",
    "bridge.journals.shared.config_rules": "bridge.config.backends.rules",
    "bridge.kafka.memory_broker": "bridge.kafka.memory.broker",
    "bridge.kafka.memory_tails": "bridge.kafka.memory.open_transactions",
    "bridge.readmodels": "bridge.projections.stores",
    "bridge.readmodels.memory": "bridge.projections.stores.memory",
    "bridge.readmodels.sql": "bridge.projections.stores.sql",
    "bridge.writer.cassandra_driver": "bridge.writer.cassandra.driver",
    "bridge.writer.cassandra_index": "bridge.writer.cassandra.index",
    "bridge.writer.dynamodb_items": "bridge.writer.dynamodb.items",
    "bridge.writer.s3_keys": "bridge.writer.s3.keys",
    "bridge.writer.s3_objects": "bridge.writer.s3.objects",
}
_OLD_NAMES: Final[Mapping[str, str]] = {
    "BackfillPosition": "HistoryPosition",
    "JournalReader": "Journal",
    "LostResponse": "LostAnswer",
    "MemoryUnorderedStore": "MemoryStore",
    "ProducerSession": "Session",
    "SortKey": "Place",
    "progress_key": "progress",
    "with_sort_key": "placed",
}
"""Current name → name in 0.1.0, for the renamed members of those modules."""


class _MovedModules:
    """An import finder and loader that fills an old module with the names of the current one."""

    def find_spec(
        self, name: str, _path: Sequence[str] | None, _target: ModuleType | None = None, /
    ) -> ModuleSpec | None:
        if name not in _MOVED:
            return None
        is_package = any(other.startswith(f"{name}.") for other in _MOVED)
        return ModuleSpec(name, self, is_package=is_package)  # type: ignore[arg-type]

    def create_module(self, _spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        current = vars(import_module(_MOVED[module.__name__]))
        names = {name: value for name, value in current.items() if not name.startswith("_")}
        names |= {old: names[new] for new, old in _OLD_NAMES.items() if new in names}
        if module.__name__ == "bridge.core.rows":  # its `Page` was released with the callbacks
            names["Page"] = import_module("bridge.journals.ports.journal").LivePage
        exported = [_OLD_NAMES.get(name, name) for name in current.get("__all__", ())]
        vars(module).update(names, __all__=exported)


def install() -> None:
    """Register the finder last, so that only imports that would otherwise fail reach it."""
    sys.meta_path.append(_MovedModules())
