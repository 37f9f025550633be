"""Extend a command of Django's, or the one by which another app has replaced it."""

from pathlib import Path
from typing import Any

from django.apps import apps
from django.core.management import BaseCommand, find_commands, load_command_class

from bridge.django.apps import BridgeAppConfig, showing_models

__all__ = ["extended_command"]


class _WithOwnModels(BaseCommand):
    def handle(self, *labels: str, **options: Any) -> str | None:
        with showing_models():
            return super().handle(*labels, **options)


def extended_command(name: str, extension: type[BaseCommand]) -> BaseCommand:
    """Return the command that Django would use without bridge, with `extension` mixed in."""
    providers = (
        app.name
        for app in apps.get_app_configs()
        if app.name != BridgeAppConfig.name
        and name in find_commands(str(Path(app.path, "management")))
    )
    base = type(load_command_class(next(providers, "django.core"), name))
    namespace = {"__module__": extension.__module__}
    command: BaseCommand = type("Command", (_WithOwnModels, extension, base), namespace)()
    return command
