"""Add what stored format 7 has gained. Reversing keeps it.

A store whose role may alter the tables has added the same, if it has started first.
"""

from typing import Any

from django.db import migrations, models

from bridge.clock import wall_clock_ms
from bridge.core.projection.digests import forgotten
from bridge.django.fields import BytesField

__all__ = ["Migration"]

_STATE = [
    migrations.AddField("ProjectionHead", "digests", BytesField(null=True)),
    migrations.AddField("ProjectionLateEvent", "digests", BytesField(null=True)),
    migrations.AddField("ProjectionFailure", "digests", BytesField(null=True)),
    migrations.AddField("ProjectionTags", "replaces", models.TextField(null=True)),
    migrations.AddField("ProjectionTags", "lost_offsets", models.BigIntegerField(null=True)),
    migrations.AddField("ProjectionTags", "retired", models.BooleanField(null=True)),
    migrations.AddField("ProjectionTable", "kind", models.TextField(null=True)),
    migrations.AddField("ProjectionTable", "has_rows", models.BooleanField(null=True)),
    migrations.AddField("ProjectionTable", "storage_id", models.TextField(null=True)),
    migrations.AddField("ProjectionTable", "handler", models.TextField(null=True)),
]


def _tables(_apps: object, editor: Any) -> None:
    from bridge.django.schema import migrate_projection_tables  # noqa: PLC0415 - slow

    migrate_projection_tables(editor.connection, "0003")
    with editor.connection.cursor() as cursor:  # as `add_missing_columns` does
        cursor.execute(
            "UPDATE bridge_projection_heads SET digests = %s WHERE digests IS NULL",
            [forgotten(wall_clock_ms())],
        )


class Migration(migrations.Migration):
    dependencies = (("bridge", "0002_models"),)
    atomic = False  # MySQL cannot roll DDL back; the step can be repeated
    operations = (
        migrations.RunPython(
            _tables, migrations.RunPython.noop, hints={"model_name": "projection"}
        ),
        migrations.SeparateDatabaseAndState(state_operations=_STATE),
    )
