"""The app's configuration, which Django finds by itself."""

from collections.abc import Iterator
from typing import Any

from django.apps import AppConfig, apps
from django.core import checks
from django.core.management import get_commands
from django.db.models import signals

from bridge.django import receivers
from bridge.django.checks import check_databases, check_models_are_dumped
from bridge.django.routing import PROJECTION, register_router

__all__ = ["BridgeAppConfig"]

_EXTENDED_COMMANDS = (
    "bridge.django.management.commands.dumpdata",
    "bridge.django.management.commands.flush",
    "bridge.django.management.commands.loaddata",
    "bridge.django.management.commands.migrate",
)


class BridgeAppConfig(AppConfig):
    """Hides its models from `apps.get_models()`. They are still found by name.

    Code that walks over all models would register them in the admin, which refuses composite keys,
    or import `Journal` into the shell in place of the project's own.
    """

    name = "bridge.django"
    label = "bridge"

    def import_models(self) -> None:
        super().import_models()
        self.hidden_models, self.models = self.models, {}

    def get_models(
        self,
        include_auto_created: bool = False,  # noqa: ARG002
        include_swapped: bool | None = None,
    ) -> Iterator[Any]:
        """Return the models, except to `apps.get_models()` and while the admin registers models.

        `apps.get_models()` always passes `include_swapped`, which is true only for migrations.
        The code that dumps, empties or creates tables asks each app, without that argument.
        `check_models_are_dumped` fails if a release of Django has changed that.
        """
        is_shown = apps.ready if include_swapped is None else include_swapped
        return iter(self.hidden_models.values() if is_shown else ())

    def get_model(self, model_name: str, require_ready: bool = True) -> Any:
        """Also find `PROJECTION`, because a router may look up the name that it is given."""
        name = "projectionoffset" if model_name == PROJECTION else model_name.lower()
        return apps.all_models[self.label].get(name) or super().get_model(name, require_ready)

    def ready(self) -> None:
        register_router()
        # An app that is listed earlier would hide bridge's commands, which extend that app's.
        for module in _EXTENDED_COMMANDS:
            get_commands()[module.rpartition(".")[2]] = self.name
        checks.register(check_databases, "bridge")
        checks.register(check_models_are_dumped, "bridge")
        signals.pre_migrate.connect(receivers.create_tables_without_migrations, self)
        signals.post_migrate.connect(receivers.forget_witnesses_after_flush, self)
        for model in self.hidden_models.values():
            if model is not self.get_model("ProjectionTable"):  # each dump has new row counts
                signals.pre_save.connect(receivers.refuse_overwriting, model)
