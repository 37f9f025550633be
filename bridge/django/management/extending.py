"""Extend a command of Django's, or the one by which another app has replaced it."""

from pathlib import Path

from django.apps import apps
from django.core.management import BaseCommand, CommandError, find_commands, load_command_class

from bridge.django.apps import BridgeAppConfig
from bridge.django.routing import register_router

__all__ = ["extended_command", "require_listed_models"]


def require_listed_models(command: str) -> None:
    """Raise `CommandError` while Django starts, when the app lists none of its models."""
    if not apps.ready:
        raise CommandError(
            f"{command} would leave out bridge's tables while Django starts. Call it after "
            "django.setup(), not from an AppConfig.ready() or a module that this imports."
        )


def extended_command(name: str, extension: type[BaseCommand]) -> BaseCommand:
    """Return the command that Django would use without bridge, with `extension` mixed in."""
    providers = (
        app.name
        for app in apps.get_app_configs()
        if app.name != BridgeAppConfig.name
        and name in find_commands(str(Path(app.path, "management")))
    )
    register_router()
    base = type(load_command_class(next(providers, "django.core"), name))
    namespace = {"__module__": extension.__module__}
    command: BaseCommand = type("Command", (extension, base), namespace)()
    return command
