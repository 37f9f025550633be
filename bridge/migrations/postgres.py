"""The statements of `bridge.migrations.triggers` for PostgreSQL."""

import json
from dataclasses import replace
from functools import partial

from psycopg import sql

from bridge.drivers.session_settings import TEXT_FORMS
from bridge.journals.postgres.db.table_expressions import event_key, stored_bytes, trigger_key
from bridge.journals.postgres.polling import factory
from bridge.journals.postgres.setup.ddl import MigrationSteps
from bridge.journals.postgres.setup.install_step import Names
from bridge.journals.postgres.setup.installer import PostgresInstaller
from bridge.journals.postgres.setup.repair import note_unchecked
from bridge.journals.postgres.setup.triggers import UNCOPIED
from bridge.journals.shared.named_sql import named_statements

__all__ = ["FACTORIES", "migrate"]

_DETAILS = ("tags", "event_type", "metadata")


def migrate(names: Names) -> MigrationSteps:
    """Return statements that change nothing in a current installation.

    So an `init` that was interrupted after it has replaced the trigger is completed by the next.
    """
    predates_format_4 = sql.SQL(_statement(names, "predates_format_4"))
    has_copies = names.table.install == "outbox"
    afterwards = [*_add_event_keys(names), _locate_saved_rows(names)] if has_copies else []
    return MigrationSteps(note_unchecked(names, predates_format_4), afterwards)


def _locate_saved_rows(names: Names) -> str:
    uncopied = sql.Literal(UNCOPIED)
    settings = (f"SET LOCAL {key} = '{value}';" for key, value in TEXT_FORMS.items())
    return _statement(
        names,
        "locate_saved_rows",
        is_unlocated=sql.SQL(_statement(names, "is_unlocated", uncopied=uncopied)),
        uncopied=uncopied,
        settings=sql.SQL("\n    ".join(settings)),
        saved_bytes=sql.SQL("payload" if names.table.layout.binary else stored_bytes("payload")),
        row_bytes=sql.SQL(stored_bytes("ROW(j.*)::text")),
    )


def _add_event_keys(names: Names) -> list[str]:
    layout = names.table.layout
    if layout.identity not in layout.headers:
        return []
    payload = "payload" if layout.binary else stored_bytes("payload")
    digest = event_key("event_id", "persistence_id", payload)
    key = sql.SQL(trigger_key(layout, digest, {name: name for name in _DETAILS}))
    header = sql.Literal(f'{json.dumps(layout.identity, ensure_ascii=False)}: "')
    return [_statement(names, "add_event_keys", event_key=key, header=header)]


def _statement(names: Names, name: str, **more: sql.Composable) -> str:
    template = sql.SQL(named_statements("bridge.migrations", "postgres")[name])
    return template.format(**names.values, **more).as_string(None)


FACTORIES = replace(factory.FACTORIES, new_installer=partial(PostgresInstaller, migrate=migrate))
