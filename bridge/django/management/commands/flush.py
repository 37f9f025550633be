"""``manage.py flush``: the project's command, after which no projection starts over unasked."""

from typing import Any

from django.core.management import BaseCommand
from django.db import DEFAULT_DB_ALIAS, connections

from bridge.django.flushing import forget_all, forget_restored, mark_topics
from bridge.django.management.extending import extended_command, require_listed_models
from bridge.django.routing import PROJECTION, is_routed_to

__all__ = ["Command"]


def Command() -> BaseCommand:  # noqa: N802 - Django calls this name
    return extended_command("flush", _MarkedFlush)


class _MarkedFlush(BaseCommand):
    def handle(self, *labels: str, **options: Any) -> str | None:
        require_listed_models("flush")
        alias = options.get("database", DEFAULT_DB_ALIAS)
        if alias not in connections or not is_routed_to(alias, PROJECTION):
            return super().handle(*labels, **options)

        connection = connections[alias]
        # The command line lacks this option. `TransactionTestCase` passes it after each test.
        if "inhibit_post_migrate" in options:
            forget_all(connection)
            return super().handle(*labels, **options)

        mark_topics(connection)
        output = super().handle(*labels, **options)
        forget_restored(connection)  # the user may have cancelled
        return output
