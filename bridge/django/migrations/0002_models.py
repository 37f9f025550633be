"""Add the models, and two tables that reveal a partial load and a `flush`. Reversing keeps them.

No table of migration 0001 is changed.
"""

from typing import Any

from django.db import migrations, models

from bridge.django.fields import BytesField, JsonField, NameField, TagsField

__all__ = ["Migration"]

_MODELS = [
    migrations.CreateModel(
        name="Journal",
        fields=[
            ("pk", models.CompositePrimaryKey("persistence_id", "sequence_nr", serialize=False)),
            ("persistence_id", models.TextField()),
            ("sequence_nr", models.BigIntegerField()),
            ("event_type", models.TextField()),
            ("content_type", models.TextField(default="application/json")),
            ("payload", BytesField()),
            ("tags", TagsField(default=list)),
            ("metadata", JsonField(default=dict)),
            ("timestamp_ms", models.BigIntegerField()),
        ],
        options={
            "db_table": "bridge_events",
            "default_permissions": (),
            "base_manager_name": "objects",
        },
    ),
    migrations.CreateModel(
        name="ProjectionDeadLetter",
        fields=[
            ("projection", NameField()),
            ("topic", NameField()),
            ("partition", models.IntegerField()),
            ("source", NameField()),
            ("entity", BytesField()),
            ("sequence_nr", models.BigIntegerField()),
            ("id", models.BigAutoField(primary_key=True, serialize=False)),
            ("record_offset", models.BigIntegerField()),
            ("at_ms", models.BigIntegerField()),
            ("attributes", models.TextField()),
            ("payload", BytesField()),
            ("error", models.TextField(null=True)),
        ],
        options={"db_table": "bridge_projection_dead_letters", "default_permissions": ()},
    ),
    migrations.CreateModel(
        name="ProjectionFailure",
        fields=[
            ("projection", NameField()),
            ("topic", NameField()),
            ("partition", models.IntegerField()),
            ("record_offset", models.BigIntegerField()),
            ("entity", BytesField(null=True)),
            ("sequence_nr", models.BigIntegerField(null=True)),
            ("at_ms", models.BigIntegerField()),
            ("pk", models.CompositePrimaryKey("projection", "topic", "partition", serialize=False)),
            ("next_offset", models.BigIntegerField()),
            ("source", models.TextField(null=True)),
            ("late", models.BooleanField(null=True)),
            ("error", models.TextField()),
        ],
        options={"db_table": "bridge_projection_failures", "default_permissions": ()},
    ),
    migrations.CreateModel(
        name="ProjectionHead",
        fields=[
            ("projection", NameField()),
            ("topic", NameField()),
            ("partition", models.IntegerField()),
            ("source", NameField()),
            ("entity", BytesField()),
            ("sequence_nr", models.BigIntegerField()),
            (
                "pk",
                models.CompositePrimaryKey(
                    "projection", "topic", "source", "entity", serialize=False
                ),
            ),
            ("seen_offset", models.BigIntegerField()),
        ],
        options={"db_table": "bridge_projection_heads", "default_permissions": ()},
    ),
    migrations.CreateModel(
        name="ProjectionLateEvent",
        fields=[
            ("projection", NameField()),
            ("topic", NameField()),
            ("partition", models.IntegerField()),
            ("source", NameField()),
            ("entity", BytesField()),
            ("sequence_nr", models.BigIntegerField()),
            (
                "pk",
                models.CompositePrimaryKey(
                    "projection", "topic", "source", "entity", "sequence_nr", serialize=False
                ),
            ),
            ("seen_offset", models.BigIntegerField()),
        ],
        options={"db_table": "bridge_projection_late", "default_permissions": ()},
    ),
    migrations.CreateModel(
        name="ProjectionOffset",
        fields=[
            ("projection", NameField()),
            ("topic", NameField()),
            ("partition", models.IntegerField()),
            ("pk", models.CompositePrimaryKey("projection", "topic", "partition", serialize=False)),
            ("epoch", models.BigIntegerField()),
            ("next_offset", models.BigIntegerField()),
            ("topic_id", models.TextField()),
            ("leader_epoch", models.IntegerField(null=True)),
        ],
        options={"db_table": "bridge_projection_offsets", "default_permissions": ()},
    ),
    migrations.CreateModel(
        name="ProjectionSkippedEvent",
        fields=[
            ("projection", NameField()),
            ("topic", NameField()),
            ("partition", models.IntegerField()),
            ("record_offset", models.BigIntegerField()),
            ("entity", BytesField(null=True)),
            ("sequence_nr", models.BigIntegerField(null=True)),
            ("at_ms", models.BigIntegerField()),
            ("id", models.BigAutoField(primary_key=True, serialize=False)),
            ("action", models.TextField()),
            ("operator", models.TextField()),
            ("note", models.TextField()),
        ],
        options={"db_table": "bridge_projection_skipped", "default_permissions": ()},
    ),
    migrations.CreateModel(
        name="ProjectionTable",
        fields=[
            ("pk", models.CompositePrimaryKey("projection", "table_name", serialize=False)),
            ("projection", NameField()),
            ("table_name", NameField()),
            ("expected_rows", models.BigIntegerField(null=True)),
        ],
        options={
            "db_table": "bridge_projection_tables",
            "default_permissions": (),
            "base_manager_name": "objects",
        },
    ),
    migrations.CreateModel(
        name="ProjectionTags",
        fields=[
            ("projection", NameField(primary_key=True, serialize=False)),
            ("topics", models.TextField(null=True)),
        ],
        options={"db_table": "bridge_projection_tags", "default_permissions": ()},
    ),
]


def _tables(_apps: object, editor: Any) -> None:
    from bridge.django.schema import migrate_projection_tables  # noqa: PLC0415 - slow

    migrate_projection_tables(editor.connection, "0002")


class Migration(migrations.Migration):
    dependencies = (("bridge", "0001_initial"),)
    atomic = False  # MySQL cannot roll DDL back; the step can be repeated
    operations = (
        migrations.RunPython(
            _tables, migrations.RunPython.noop, hints={"model_name": "projection"}
        ),
        migrations.SeparateDatabaseAndState(state_operations=_MODELS),
    )
