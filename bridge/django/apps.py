"""The app's configuration, which Django finds by itself."""

from django.apps import AppConfig
from django.core import checks
from django.core.management import get_commands
from django.db.models import signals

from bridge.django import receivers
from bridge.django.checks import check_databases
from bridge.django.routing import group_projection_models

__all__ = ["BridgeAppConfig"]

_EXTENDED_COMMANDS = (
    "bridge.django.management.commands.dumpdata",
    "bridge.django.management.commands.flush",
    "bridge.django.management.commands.loaddata",
)


class BridgeAppConfig(AppConfig):
    name = "bridge.django"
    label = "bridge"

    def ready(self) -> None:
        group_projection_models()
        # An app that is listed earlier would hide bridge's commands, which extend that app's.
        for module in _EXTENDED_COMMANDS:
            get_commands()[module.rpartition(".")[2]] = self.name
        checks.register(check_databases, "bridge")
        signals.pre_migrate.connect(receivers.create_tables_without_migrations, self)
        signals.post_migrate.connect(receivers.forget_witnesses_after_flush, self)
        for model in self.get_models():
            if model is not self.get_model("ProjectionTable"):  # each dump has new row counts
                signals.pre_save.connect(receivers.refuse_overwriting, model)
