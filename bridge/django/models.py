"""Models of bridge's tables, so that `dumpdata`, `loaddata` and `flush` include them.

They do not create the tables: `schema` does. `bridge_state` has no model on purpose. A dump must
not carry its witnesses, or a relay would take the loaded database for the one of its cursor.
`bridge_projection_flushed` has none because it must outlast `flush`.
"""

from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from typing import Any, Final, NoReturn, Self

from django.db import connections, models
from django.db.models.expressions import RawSQL

from bridge.django.fields import BytesField, JsonField, NameField, TagsField
from bridge.django.table_names import FROM_START, count_rows

__all__ = [
    "CONTENTS",
    "Journal",
    "ProjectionDeadLetter",
    "ProjectionFailure",
    "ProjectionHead",
    "ProjectionLateEvent",
    "ProjectionOffset",
    "ProjectionSkippedEvent",
    "ProjectionTable",
    "ProjectionTags",
    "dumped_contents",
]

CONTENTS: Final = ""
"""Stands in place of a projection in the rows of `dumped_contents`."""

dumped_contents: Final = ContextVar[Mapping[str, int | None] | None]("contents", default=None)
"""The result of `bridge.django.dump_contents`, which a running `dumpdata` adds to its output."""


def _refuse_deleting(*_: object, **__: object) -> NoReturn:
    raise models.ProtectedError(
        "bridge's events cannot be deleted through the ORM. To remove published events on purpose, "
        "use SQL: DELETE FROM bridge_events WHERE …",
        set(),
    )


class _JournalQuerySet(models.QuerySet["Journal"]):
    delete = _refuse_deleting

    def order_by(self, *fields: Any) -> Self:
        """Serve `dumpdata`, which sorts by "pk", with the events in the order of their inserts."""
        return super().order_by(*([RawSQL("ordering", ())] if fields == ("pk",) else fields))


class Journal(models.Model):
    """An event. `txid` and `ordering` are absent, so the server assigns them to a loaded one."""

    pk = models.CompositePrimaryKey("persistence_id", "sequence_nr")
    persistence_id = models.TextField()
    sequence_nr = models.BigIntegerField()
    event_type = models.TextField()
    content_type = models.TextField(default="application/json")
    payload = BytesField()
    tags = TagsField(default=list)
    metadata = JsonField(default=dict)
    timestamp_ms = models.BigIntegerField()

    objects = _JournalQuerySet.as_manager()
    delete = _refuse_deleting

    class Meta:
        db_table = "bridge_events"
        base_manager_name = "objects"
        default_permissions = ()


class _ProjectionRow(models.Model):
    projection = NameField()
    topic = NameField()
    partition = models.IntegerField()

    class Meta:
        abstract = True
        default_permissions = ()


class ProjectionOffset(_ProjectionRow):
    pk = models.CompositePrimaryKey("projection", "topic", "partition")
    epoch = models.BigIntegerField()
    next_offset = models.BigIntegerField()
    topic_id = models.TextField()
    leader_epoch = models.IntegerField(null=True)

    class Meta(_ProjectionRow.Meta):
        db_table = "bridge_projection_offsets"


class _EventRow(_ProjectionRow):
    source = NameField()
    entity = BytesField()
    sequence_nr = models.BigIntegerField()

    class Meta(_ProjectionRow.Meta):
        abstract = True


class ProjectionHead(_EventRow):
    pk = models.CompositePrimaryKey("projection", "topic", "source", "entity")
    seen_offset = models.BigIntegerField()
    digests = BytesField(null=True)

    class Meta(_EventRow.Meta):
        db_table = "bridge_projection_heads"


class ProjectionLateEvent(_EventRow):
    pk = models.CompositePrimaryKey("projection", "topic", "source", "entity", "sequence_nr")
    seen_offset = models.BigIntegerField()
    digests = BytesField(null=True)

    class Meta(_EventRow.Meta):
        db_table = "bridge_projection_late"


class ProjectionDeadLetter(_EventRow):
    id = models.BigAutoField(primary_key=True)
    record_offset = models.BigIntegerField()
    at_ms = models.BigIntegerField()
    attributes = models.TextField()
    payload = BytesField()
    error = models.TextField(null=True)

    class Meta(_EventRow.Meta):
        db_table = "bridge_projection_dead_letters"


class _RecordRow(_ProjectionRow):
    record_offset = models.BigIntegerField()
    entity = BytesField(null=True)
    sequence_nr = models.BigIntegerField(null=True)
    at_ms = models.BigIntegerField()

    class Meta(_ProjectionRow.Meta):
        abstract = True


class ProjectionFailure(_RecordRow):
    pk = models.CompositePrimaryKey("projection", "topic", "partition")
    next_offset = models.BigIntegerField()
    source = models.TextField(null=True)
    late = models.BooleanField(null=True)
    error = models.TextField()
    digests = BytesField(null=True)

    class Meta(_RecordRow.Meta):
        db_table = "bridge_projection_failures"


class ProjectionSkippedEvent(_RecordRow):
    id = models.BigAutoField(primary_key=True)
    action = models.TextField()
    operator = models.TextField()
    note = models.TextField()

    class Meta(_RecordRow.Meta):
        db_table = "bridge_projection_skipped"


class _TableQuerySet(models.QuerySet["ProjectionTable"]):
    def iterator(self, *arguments: Any, **options: Any) -> Iterator[ProjectionTable]:
        """Serve `dumpdata` with the tables' sizes. A size that a load has not reached is kept."""
        connection = connections[self.db]
        for row in list(super().iterator(*arguments, **options)):
            if row.expected_rows is None and row.table_name != FROM_START:
                row.expected_rows = count_rows(connection, row.table_name)
            yield row
        for table, digest in (dumped_contents.get() or {}).items():
            yield self.model(projection=CONTENTS, table_name=table, expected_rows=digest)


class ProjectionTable(models.Model):
    """A table that a projection's handler has written to.

    `expected_rows` is its size at the time of a dump. A load stores it with the offsets, and it is
    cleared once it has been compared with the table.

    A dump also has the `dumped_contents` in such rows. `loaddata` compares and deletes them.
    """

    pk = models.CompositePrimaryKey("projection", "table_name")
    projection = NameField()
    table_name = NameField()
    expected_rows = models.BigIntegerField(null=True)
    kind = models.TextField(null=True)
    has_rows = models.BooleanField(null=True)
    storage_id = models.TextField(null=True)
    handler = models.TextField(null=True)

    objects = _TableQuerySet.as_manager()

    class Meta:
        db_table = "bridge_projection_tables"
        base_manager_name = "objects"
        default_permissions = ()


class ProjectionTags(models.Model):
    projection = NameField(primary_key=True)
    topics = models.TextField(null=True)
    replaces = models.TextField(null=True)
    lost_offsets = models.BigIntegerField(null=True)
    retired = models.BooleanField(null=True)

    class Meta:
        db_table = "bridge_projection_tags"
        default_permissions = ()
