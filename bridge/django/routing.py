"""Ask the project's database routers where the journal and the projections' tables are."""

from typing import Any, Final

from django.db import DEFAULT_DB_ALIAS, connections, router

from bridge.errors import ConfigError

__all__ = ["JOURNAL", "PROJECTION", "group_projection_models", "is_routed_to", "journal_alias"]

JOURNAL: Final = "journal"
PROJECTION: Final = "projection"
"""These two are the values of `model_name` that a router's `allow_migrate` gets."""

_LABEL: Final = "bridge"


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


def group_projection_models() -> None:
    """Let routers see all projection models under the one name `PROJECTION`.

    Django passes each model's own name. A router that compares it with `PROJECTION` would keep the
    offsets out of a dump of their read model. An additional router could not prevent that, because
    `override_settings` replaces the list of routers.
    """

    def allow_migrate(db: str, app_label: str, **hints: Any) -> bool:
        if app_label == _LABEL and (name := hints.get("model_name")):
            hints["model_name"] = JOURNAL if name.lower() == JOURNAL else PROJECTION
        return type(router).allow_migrate(router, db, app_label, **hints)

    vars(router)["allow_migrate"] = allow_migrate
