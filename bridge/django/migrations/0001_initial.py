"""Create the journal and the projections' tables. Reversing keeps them, with all their rows."""

from typing import Any

from django.db import migrations

__all__ = ["Migration"]

# ruff: noqa: PLC0415 - these imports are slow, and `runserver` loads migrations at each start


def _journal(_apps: object, editor: Any) -> None:
    from bridge.django.schema import migrate_journal

    migrate_journal(editor.connection)


def _projections(_apps: object, editor: Any) -> None:
    from bridge.django.schema import migrate_projection_tables

    migrate_projection_tables(editor.connection, "0001")


class Migration(migrations.Migration):
    initial = True
    atomic = False  # the journal's installer commits by itself; both steps can be repeated
    operations = (
        migrations.RunPython(_journal, migrations.RunPython.noop, hints={"model_name": "journal"}),
        migrations.RunPython(
            _projections, migrations.RunPython.noop, hints={"model_name": "projection"}
        ),
    )
