"""``manage.py loaddata``: the project's command, which also warns of a partial dump."""

from collections.abc import Callable
from typing import Any

from django.core.management import BaseCommand
from django.db import DEFAULT_DB_ALIAS, connections

from bridge.django.flushing import forget_restored
from bridge.django.management.extending import extended_command
from bridge.django.partial_dumps import OFFSETS, check_load
from bridge.django.routing import PROJECTION, is_routed_to
from bridge.drivers.written_tables import written_tables

__all__ = ["Command"]


def Command() -> BaseCommand:  # noqa: N802 - Django calls this name
    return extended_command("loaddata", _CheckedLoad)


class _CheckedLoad(BaseCommand):
    """Never refuses a partial dump, because the next call may load the rest."""

    def handle(self, *labels: str, **options: Any) -> str | None:
        alias = options.get("database", DEFAULT_DB_ALIAS)
        if alias not in connections or not is_routed_to(alias, PROJECTION):
            return super().handle(*labels, **options)

        connection, loaded = connections[alias], set[str]()

        def watch(execute: Callable[..., object], sql: object, *arguments: Any) -> object:
            loaded.update(written_tables(sql, connection.vendor))
            return execute(sql, *arguments)

        with connection.execute_wrapper(watch):
            output = super().handle(*labels, **options)
        if OFFSETS in loaded:
            forget_restored(connection)
        for warning in check_load(alias, loaded) if loaded else ():
            self.stderr.write(f"Warning: {warning}", self.style.WARNING)
        return output
