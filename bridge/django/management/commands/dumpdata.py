"""``manage.py dumpdata``: the project's command, with read models and offsets of one moment."""

from collections.abc import Sequence
from typing import Any, Final

from django.apps import apps
from django.core.management import BaseCommand, CommandError
from django.db import DEFAULT_DB_ALIAS, Error, connections
from django.db.migrations.loader import MigrationLoader

from bridge.django import models
from bridge.django.apps import BridgeAppConfig
from bridge.django.management.extending import extended_command, require_listed_models
from bridge.django.partial_dumps import checked_dump
from bridge.django.routing import JOURNAL, PROJECTION, is_routed_to
from bridge.django.snapshot import consistent_reads

__all__ = ["Command"]

_PROGRESS: Final = (models.ProjectionOffset, models.ProjectionDeadLetter)
"""A batch changes the offsets. A retry of a dead letter changes only the dead letters."""


def Command() -> BaseCommand:  # noqa: N802 - Django calls this name
    return extended_command("dumpdata", _ConsistentDump)


class _ConsistentDump(BaseCommand):
    def handle(self, *labels: str, **options: Any) -> str | None:
        require_listed_models("dumpdata")
        alias = options.get("database", DEFAULT_DB_ALIAS)
        has_projections = is_routed_to(alias, PROJECTION)
        if alias not in connections or not (has_projections or is_routed_to(alias, JOURNAL)):
            return super().handle(*labels, **options)

        excluded = options["exclude"] = [*(options.get("exclude") or ()), *_never_created(alias)]
        dumped = {
            model
            for app in apps.get_app_configs()
            for model in app.get_models()
            if (not labels or _is_named(model, labels)) and not _is_named(model, excluded)
        }
        watched = [model for model in _PROGRESS if has_projections and model in dumped]
        all_rows = bool(options.get("use_base_manager"))
        checks = checked_dump(alias, dumped if has_projections else (), all_rows=all_rows)
        try:
            with consistent_reads(connections[alias], watched), checks as warnings:
                output = super().handle(*labels, **options)
        except Error as e:
            if options.get("traceback"):
                raise
            raise CommandError(f"Unable to serialize database: {e}") from e

        for warning in warnings:
            self.stderr.write(f"Warning: {warning}", self.style.WARNING)
        return output


def _never_created(alias: str) -> list[str]:
    """Return the labels of the models without a table that the dump can do without.

    These are all of them if the project has turned migrations off. And a database of version 0.3.0
    is often dumped before `migrate`.
    """
    own = list(apps.get_app_config(BridgeAppConfig.label).get_models())
    if MigrationLoader.migrations_module(BridgeAppConfig.label)[0] is not None:
        own = [models.ProjectionTable]
    tables = connections[alias].introspection.table_names()
    return [model._meta.label for model in own if model._meta.db_table not in tables]


def _is_named(model: Any, labels: Sequence[str]) -> bool:
    """Return whether a label, `app` or `app.Model`, covers the model."""
    return any(
        app == model._meta.app_label and name.lower() in ("", model._meta.model_name)
        for app, _, name in (label.partition(".") for label in labels)
    )
