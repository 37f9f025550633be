"""The statements of `bridge.migrations.triggers` for PostgreSQL."""

import json
from dataclasses import replace
from functools import partial

from psycopg import sql

from bridge.journals.postgres.db.table_expressions import event_key, stored_bytes
from bridge.journals.postgres.polling import factory
from bridge.journals.postgres.setup.ddl import MigrationSteps
from bridge.journals.postgres.setup.install_step import Names
from bridge.journals.postgres.setup.installer import PostgresInstaller
from bridge.journals.postgres.setup.repair import note_unchecked
from bridge.journals.shared.named_sql import named_statements

__all__ = ["FACTORIES", "migrate"]


def migrate(names: Names) -> MigrationSteps:
    """Return statements that change nothing in a current installation.

    So an `init` that was interrupted after it has replaced the trigger is completed by the next.
    """
    predates_format_4 = sql.SQL(_statement(names, "predates_format_4"))
    return MigrationSteps(note_unchecked(names, predates_format_4), _add_event_keys(names))


def _add_event_keys(names: Names) -> list[str]:
    layout = names.table.layout
    if layout.identity not in layout.headers:
        return []
    payload = "payload" if layout.binary else stored_bytes("payload")
    key = sql.SQL(event_key("event_id", "persistence_id", payload))
    header = sql.Literal(f'{json.dumps(layout.identity, ensure_ascii=False)}: "')
    return [_statement(names, "add_event_keys", event_key=key, header=header)]


def _statement(names: Names, name: str, **more: sql.Composable) -> str:
    template = sql.SQL(named_statements("bridge.migrations", "postgres")[name])
    return template.format(**names.values, **more).as_string(None)


FACTORIES = replace(factory.FACTORIES, new_installer=partial(PostgresInstaller, migrate=migrate))
