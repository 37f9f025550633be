"""Add the models, and two tables that reveal a partial load and a `flush`. Reversing keeps them.

No table of migration 0001 is changed.
"""

from functools import partial
from typing import Any

from django.db import migrations, models

from bridge.django.fields import BytesField, JsonField, NameField, TagsField

__all__ = ["Migration"]


def _model(name: str, table: str, base_manager: str = "", **fields: Any) -> migrations.CreateModel:
    options = {"db_table": table, "default_permissions": ()}
    if base_manager:
        options["base_manager_name"] = base_manager
    return migrations.CreateModel(name=name, fields=list(fields.items()), options=options)


def _partition() -> dict[str, Any]:
    return {"projection": NameField(), "topic": NameField(), "partition": models.IntegerField()}


_key = partial(models.CompositePrimaryKey, serialize=False)

_MODELS = [
    _model(
        "Journal",
        "bridge_events",
        base_manager="objects",
        pk=_key("persistence_id", "sequence_nr"),
        persistence_id=models.TextField(),
        sequence_nr=models.BigIntegerField(),
        event_type=models.TextField(),
        content_type=models.TextField(default="application/json"),
        payload=BytesField(),
        tags=TagsField(default=list),
        metadata=JsonField(default=dict),
        timestamp_ms=models.BigIntegerField(),
    ),
    _model(
        "ProjectionDeadLetter",
        "bridge_projection_dead_letters",
        **_partition(),
        source=NameField(),
        entity=BytesField(),
        sequence_nr=models.BigIntegerField(),
        id=models.BigAutoField(primary_key=True, serialize=False),
        record_offset=models.BigIntegerField(),
        at_ms=models.BigIntegerField(),
        attributes=models.TextField(),
        payload=BytesField(),
        error=models.TextField(null=True),
    ),
    _model(
        "ProjectionFailure",
        "bridge_projection_failures",
        **_partition(),
        record_offset=models.BigIntegerField(),
        entity=BytesField(null=True),
        sequence_nr=models.BigIntegerField(null=True),
        at_ms=models.BigIntegerField(),
        pk=_key("projection", "topic", "partition"),
        next_offset=models.BigIntegerField(),
        source=models.TextField(null=True),
        late=models.BooleanField(null=True),
        error=models.TextField(),
    ),
    _model(
        "ProjectionHead",
        "bridge_projection_heads",
        **_partition(),
        source=NameField(),
        entity=BytesField(),
        sequence_nr=models.BigIntegerField(),
        pk=_key("projection", "topic", "source", "entity"),
        seen_offset=models.BigIntegerField(),
    ),
    _model(
        "ProjectionLateEvent",
        "bridge_projection_late",
        **_partition(),
        source=NameField(),
        entity=BytesField(),
        sequence_nr=models.BigIntegerField(),
        pk=_key("projection", "topic", "source", "entity", "sequence_nr"),
        seen_offset=models.BigIntegerField(),
    ),
    _model(
        "ProjectionOffset",
        "bridge_projection_offsets",
        **_partition(),
        pk=_key("projection", "topic", "partition"),
        epoch=models.BigIntegerField(),
        next_offset=models.BigIntegerField(),
        topic_id=models.TextField(),
        leader_epoch=models.IntegerField(null=True),
    ),
    _model(
        "ProjectionSkippedEvent",
        "bridge_projection_skipped",
        **_partition(),
        record_offset=models.BigIntegerField(),
        entity=BytesField(null=True),
        sequence_nr=models.BigIntegerField(null=True),
        at_ms=models.BigIntegerField(),
        id=models.BigAutoField(primary_key=True, serialize=False),
        action=models.TextField(),
        operator=models.TextField(),
        note=models.TextField(),
    ),
    _model(
        "ProjectionTable",
        "bridge_projection_tables",
        base_manager="objects",
        pk=_key("projection", "table_name"),
        projection=NameField(),
        table_name=NameField(),
        expected_rows=models.BigIntegerField(null=True),
    ),
    _model(
        "ProjectionTags",
        "bridge_projection_tags",
        projection=NameField(primary_key=True, serialize=False),
        topics=models.TextField(null=True),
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
