"""``manage.py migrate``: the project's command, which tells bridge of ``--run-syncdb``."""

from typing import Any

from django.core.management import BaseCommand

from bridge.django.management.extending import extended_command
from bridge.django.receivers import runs_syncdb

__all__ = ["Command"]


def Command() -> BaseCommand:  # noqa: N802 - Django calls this name
    return extended_command("migrate", _Migrate)


class _Migrate(BaseCommand):
    def handle(self, *labels: str, **options: Any) -> str | None:
        token = runs_syncdb.set(options.get("run_syncdb", True))
        try:
            return super().handle(*labels, **options)
        finally:
            runs_syncdb.reset(token)
