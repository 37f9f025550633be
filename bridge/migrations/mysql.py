"""The statements of `bridge.migrations.triggers` for MySQL and MariaDB."""

import json
from dataclasses import replace
from functools import partial

from bridge.journals.mysql.db.column_sql import fragment, literal
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling import factory
from bridge.journals.mysql.setup.installer import MysqlInstaller
from bridge.journals.mysql.setup.trigger_check import Triggers
from bridge.journals.mysql.setup.trigger_definitions import LABEL_PREFIX, REPEATED
from bridge.journals.mysql.setup.unnumbered_events import note_unchecked
from bridge.journals.ports.outbox import MAX_UNNUMBERED
from bridge.journals.shared.named_sql import named_statements

__all__ = ["FACTORIES", "migrate"]


def migrate(table: MysqlTable, triggers: Triggers) -> list[str]:
    """Return the statements that the installed triggers need; a missing one may have been old."""
    bodies = [trigger.body for trigger in triggers.installed.values()]
    statements = []
    if not any(body.startswith(LABEL_PREFIX) for body in bodies):  # format 1 has no label
        statements += _add_keys_of_copies(table)
    if not any(REPEATED in body for body in bodies):  # formats 1 to 3
        statements.append(note_unchecked(table))
    return statements


def _add_keys_of_copies(table: MysqlTable) -> list[str]:
    layout = table.layout
    if layout.identity not in layout.headers:
        return []
    path = literal(f"$.{json.dumps(layout.identity, ensure_ascii=False)}")
    event_id = f"NULLIF(JSON_UNQUOTE(JSON_EXTRACT(metadata, {path})), 'null')"
    key = fragment("event_key", event_id=event_id, id="persistence_id", digest="SHA2(payload, 256)")
    template = named_statements("bridge.migrations", "mysql")["add_keys_of_copies"]
    return [template.format(event_key=key, limit=MAX_UNNUMBERED)]


FACTORIES = replace(factory.FACTORIES, new_installer=partial(MysqlInstaller, migrate=migrate))
