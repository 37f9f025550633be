"""Ask the project's database routers where the journal and the projections' tables are."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final

from django.db import DEFAULT_DB_ALIAS, connections, router

from bridge.errors import ConfigError

__all__ = [
    "JOURNAL",
    "PROJECTION",
    "is_routed_to",
    "journal_alias",
    "reads_follow_writes",
    "register_router",
]

JOURNAL: Final = "journal"
PROJECTION: Final = "projection"
"""These two are the values of `model_name` that a router's `allow_migrate` gets."""

_LABEL: Final = "bridge"

_in_handler = ContextVar("in_handler", default=False)


def is_routed_to(alias: str, model_name: str) -> bool:
    """Return whether a database holds the tables of `JOURNAL` or `PROJECTION`."""
    return router.allow_migrate(alias, _LABEL, model_name=model_name)


def journal_alias() -> str:
    """Return the default database if it holds the journal, else the only one that does.

    Raises:
        ConfigError: there is none, or there are several.
    """
    aliases = [alias for alias in connections if is_routed_to(alias, JOURNAL)]
    if DEFAULT_DB_ALIAS in aliases:
        return DEFAULT_DB_ALIAS
    if len(aliases) != 1:
        raise ConfigError(
            f"the database routers allow the journal in {' and '.join(aliases) or 'no database'}",
            "let allow_migrate accept the model_name `journal` for exactly one database",
        )
    return aliases[0]


class _ProjectionRouter:
    """Asks the project's routers about all projection models under the one name `PROJECTION`.

    Django passes each model's own name. A router that compares it with `PROJECTION` would keep the
    offsets out of a dump of their read model.

    It also sends a handler's reads to the database of its writes.
    """

    def db_for_read(self, model: Any, **hints: Any) -> str | None:
        if not _in_handler.get():
            return None
        token = _in_handler.set(False)  # a router's `db_for_write` may ask where a model is read
        try:
            return router.db_for_write(model, **hints)
        finally:
            _in_handler.reset(token)

    def allow_migrate(
        self, db: str, app_label: str, model_name: str | None = None, **hints: Any
    ) -> bool | None:
        if app_label != _LABEL or model_name in (None, JOURNAL, PROJECTION):
            return None
        name = JOURNAL if str(model_name).lower() == JOURNAL else PROJECTION
        return router.allow_migrate(db, app_label, model_name=name, **hints)


def register_router() -> None:
    """Put bridge's router before the project's, if it has any.

    `override_settings` replaces the list of routers, so bridge's commands call this again.
    """
    if router.routers and not isinstance(router.routers[0], _ProjectionRouter):
        router.routers.insert(0, _ProjectionRouter())


@contextmanager
def reads_follow_writes() -> Iterator[None]:
    """Enclose a call of a handler. On another connection it would miss its batch's own writes."""
    register_router()
    token = _in_handler.set(True)
    try:
        yield
    finally:
        _in_handler.reset(token)
