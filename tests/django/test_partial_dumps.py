"""Neither a partial dump nor `flush` separates a read model from its offsets in silence."""

import asyncio
import io
import unittest
from pathlib import Path

import pytest
from django.core.management import call_command
from django.db import connection, transaction
from django.db.models import QuerySet
from django.test import TransactionTestCase

from bridge.core.projection.offsets import PartitionKey
from bridge.django import DjangoStore
from bridge.django.models import ProjectionOffset, ProjectionTable
from bridge.drivers.written_tables import written_tables
from bridge.errors import OperatorError
from bridge.projections import Projection, SqlStore
from bridge.projections.repairs import Repairs
from bridge.projections.stores.base import opened
from bridge.projections.stores.control import PartitionStart
from tests.django.models import Applied, Owner, Share, Total
from tests.django.test_dumps import _flush
from tests.django.test_store import applied, apply, on_postgres, on_sqlite, sql
from tests.projections.handlers.test_handlers import ALL, TOPIC, project
from tests.projections.stores.test_table_record import work

_APPLIED = Applied._meta.db_table
_TOTAL = Total._meta.db_table
_REBUILD = "bridge projection reset"


@pytest.fixture
def projected(migrated):
    Total.objects.create(name="unrelated")
    project(apply, DjangoStore())
    return migrated


@pytest.fixture
def dump(tmp_path):
    """Return a function that dumps to a new file, and returns that and the warnings."""

    def dump(*labels):
        file, err = tmp_path / f"{len(list(tmp_path.glob('*.json')))}.json", io.StringIO()
        call_command("dumpdata", *labels, output=str(file), verbosity=0, stderr=err)
        return str(file), err.getvalue()

    return dump


def _load(*files):
    err = io.StringIO()
    call_command("loaddata", *files, verbosity=0, stderr=err)
    return err.getvalue()


def _empty_database():
    """Leave no trace, as in a new database."""
    _flush()
    sql("DELETE FROM bridge_projection_flushed")


def _with(store, work):
    async def run():
        async with opened(store):
            return await work(store)

    return asyncio.run(run())


def _claim(store, topic_id="id", partition=0):
    key = PartitionKey("totals", TOPIC, partition)
    return _with(store, lambda store: store.claim(key, topic_id, 0))


def _reset():
    def clear(_tx):
        Applied.objects.all().delete()

    projection = Projection("totals", ["orders"], apply, DjangoStore(), on_reset=clear)
    starts = {(TOPIC, 0): PartitionStart("id", 0)}
    _with(projection.store, lambda _: Repairs(projection, "me").reset({"orders": [TOPIC]}, starts))


def _accept():
    _with(DjangoStore(), lambda store: store.control.record.accept("totals"))


def _assert_refused(dump, why, store=None):
    before = Path(dump()[0]).read_text()
    with pytest.raises(OperatorError, match=f"(?s){why}.*loaddata.*{_REBUILD}") as raised:
        project(apply, store or DjangoStore())
    assert raised.value.code == "projection-offsets"
    assert Path(dump()[0]).read_text() == before


def _assert_goes_on():
    project(apply, DjangoStore())
    assert applied() == ALL


@pytest.mark.usefixtures("projected")
def test_offsets_without_their_read_model_stop_the_projection_until_it_is_loaded(dump):
    offsets, warning = dump("bridge", "django.Total")
    assert f"offsets of projection totals, but not all rows of {_APPLIED}" in warning
    read_model, _ = dump("django.Applied")
    _empty_database()
    warning = _load(offsets)
    assert f"{_APPLIED} has 0 rows, but had 10" in warning
    assert _REBUILD in warning
    _assert_refused(dump, f"{_APPLIED} had 10 rows, but it has 0")
    assert _load(read_model) == ""
    _assert_goes_on()


@on_sqlite
@pytest.mark.usefixtures("projected")
@pytest.mark.parametrize("remedy", ["reset", "accept"])
def test_the_other_remedies_of_the_hint_work(dump, remedy):
    offsets, warning = dump("bridge")
    assert _APPLIED in warning
    _flush()
    _load(offsets)
    again, _ = dump()
    _flush()
    _load(again)  # a complete dump of an incomplete database
    _assert_refused(dump, _APPLIED)
    if remedy == "reset":
        _reset()
        assert not ProjectionTable.objects.exclude(expected_rows=None).exists()
    else:
        _accept()
    project(apply, DjangoStore())
    assert applied() == (ALL if remedy == "reset" else [])


@on_sqlite
@pytest.mark.usefixtures("projected")
def test_a_dump_in_several_files(dump):
    (offsets, _), (read_model, _) = dump("bridge"), dump("django")
    for files in ((offsets, read_model), (read_model, offsets)):
        _flush()
        assert _load(*files) == ""
        _assert_goes_on()
    _flush()
    assert "projection totals has no offsets" in _load(read_model)
    _assert_refused(dump, "flush")
    assert _load(offsets) == ""  # the digests match
    _assert_goes_on()
    _flush()
    _load(read_model)
    Applied.objects.update(number=0)
    assert f"the rows of {_APPLIED} are not from the load" in _load(offsets)


@pytest.mark.usefixtures("projected")
def test_a_dump_with_the_read_model_is_quiet_and_its_rows_may_be_deleted_once_accepted(dump):
    file, warning = dump("bridge", "django")
    _flush()
    with transaction.atomic():  # as the fixtures of a TestCase
        assert (warning, _load(file), _load(file)) == ("", "", "")
    Applied.objects.all().delete()
    Total.objects.all().delete()
    with pytest.raises(OperatorError, match=f"{_APPLIED} had rows after its last batch"):
        project(apply, DjangoStore())
    _with(DjangoStore(), lambda store: store.control.record.accept("totals"))
    project(apply, DjangoStore())
    file, warning = dump("bridge")  # an empty table loses nothing
    _flush()
    assert (warning, _load(file)) == ("", "")
    project(apply, DjangoStore())
    assert applied() == []


@on_sqlite
@pytest.mark.usefixtures("projected")
def test_some_rows_of_a_read_model_stop_it_until_they_are_accepted(dump):
    offsets, rows = dump("bridge")[0], dump("django.Applied", "--pks=1,2")[0]
    assert f"rows of {_APPLIED} were loaded without the offsets" in _load(rows)
    _flush()
    assert f"{_APPLIED} has 2 rows, but had 10" in _load(offsets, rows)
    _assert_refused(dump, f"{_APPLIED} had 10 rows, but it has 2")
    _accept()
    project(apply, DjangoStore())
    assert applied() == [1, 2]


@pytest.mark.usefixtures("projected")
def test_a_read_model_without_offsets_in_a_new_database_stops_its_projection(dump):
    file, warning = dump("django")
    assert _REBUILD in warning
    _empty_database()
    _load(file)
    with pytest.raises(OperatorError, match=f"its offsets are gone, and {_APPLIED} has rows"):
        work(Projection("totals", ["orders"], apply, DjangoStore()), 10, group_offsets=10)
    assert applied() == ALL


@pytest.mark.usefixtures("migrated")
def test_a_rebuilt_table_goes_on_and_an_emptied_one_stops():
    def count(_event, _tx):
        total, _ = Total.objects.get_or_create(name="all")
        total.events += 1
        total.save()

    projection = Projection("totals", ["orders"], count, DjangoStore())
    work(projection, 3)
    _, _, arguments, options = Total._meta.get_field("events").deconstruct()
    nullable = type(Total._meta.get_field("events"))(*arguments, **options, null=True)
    nullable.set_attributes_from_name("events")
    with connection.schema_editor() as editor:  # SQLite copies the table for this
        editor.alter_field(Total, Total._meta.get_field("events"), nullable)
    work(projection, 4)
    assert Total.objects.get().events == 4
    Total.objects.all().delete()
    with pytest.raises(OperatorError, match=f"{_TOTAL} had rows"):
        work(projection)


@pytest.mark.usefixtures("migrated")
def test_a_table_without_a_model_is_in_no_dump(dump):
    sql("CREATE TABLE by_hand (n integer)")
    project(lambda _event, _tx: sql("insert into by_hand values (1)"), DjangoStore())
    assert "but not all rows of by_hand" in dump()[1]


_TRIGGERS = {
    "sqlite": ["CREATE TRIGGER t AFTER INSERT ON {applied} BEGIN {update}; END"],
    "mysql": ["CREATE TRIGGER t AFTER INSERT ON {applied} FOR EACH ROW {update}"],
    "postgresql": [
        "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {update}; RETURN NEW; END'",
        "CREATE TRIGGER t AFTER INSERT ON {applied} FOR EACH ROW EXECUTE FUNCTION f()",
    ],
}


@pytest.mark.usefixtures("migrated")
def test_a_table_that_only_a_trigger_writes_to_is_named_by_dump_and_load(dump):
    Total.objects.create(name="all")
    for statement in _TRIGGERS[connection.vendor]:
        sql(statement.format(applied=_APPLIED, update=f"UPDATE {_TOTAL} SET events = events + 1"))
    project(apply, DjangoStore())
    assert Total.objects.get().events == len(ALL)
    file, warning = dump("bridge", "django.Applied")
    assert f"offsets of projection totals, but not all rows of {_TOTAL}." in warning
    rest, _ = dump("django.Total")
    _empty_database()
    assert f"the rows of {_TOTAL} are not known" in _load(file)
    _empty_database()
    assert _load(file, rest) == ""  # the trigger finds no row to change yet
    assert set(ProjectionTable.objects.values_list("projection", flat=True)) == {"totals"}
    _empty_database()
    assert f"the rows of {_TOTAL} are not known" in _load(rest, file)
    assert Total.objects.get().events == 2 * len(ALL)


@pytest.fixture
def shared():
    Owner.objects.create(id=7, name="other")
    owner = Owner.objects.create(id=9, name="owner", deputy_id=7)
    Share.objects.create(id=1, owner=owner, part="1/3").watchers.add(owner)


@pytest.mark.usefixtures("projected", "shared")
def test_rows_that_natural_keys_renumber_load_quietly(dump):
    file, warning = dump("--natural-primary", "--natural-foreign")
    _flush()
    assert (warning, _load(file)) == ("", "")
    assert Share.objects.get().owner_id != 9


@on_sqlite
@pytest.mark.usefixtures("projected", "shared")
@pytest.mark.parametrize(
    "change",
    ["id = 2", "total_id = 'unrelated'", "owner_id = 7", "part = '2/3'"],
    ids=["primary key", "foreign key", "natural foreign key", "custom type"],
)
def test_a_load_reports_a_trigger_that_changes_only_one_column(dump, change):
    table = Share._meta.db_table
    Share.objects.get().watchers.clear()
    file, _ = dump()
    _flush()
    sql(_TRIGGERS["sqlite"][0].format(applied=table, update=f"UPDATE {table} SET {change}"))
    assert f"the rows of {table} are not known" in _load(file)


@on_sqlite
@pytest.mark.usefixtures("projected")
def test_rows_that_a_manager_hides_are_missed_by_dump_and_load(dump, monkeypatch):
    Total.objects.create(name="hidden")
    manager = Total._meta.default_manager
    monkeypatch.setattr(manager, "get_queryset", lambda: QuerySet(Total).exclude(name="hidden"))
    (file, warning), (whole, quiet) = dump(), dump("--all")
    assert f"but not all rows of {_TOTAL}." in warning
    _flush()
    assert f"the rows of {_TOTAL} are not known" in _load(file)
    _flush()
    assert (quiet, _load(whole)) == ("", "")


@on_sqlite
@pytest.mark.usefixtures("projected")
@pytest.mark.parametrize("was_empty", [False, True])
def test_rows_that_outlast_flush_are_reported_by_the_load(dump, was_empty):
    if was_empty:
        Total.objects.all().delete()
    file, _ = dump()
    _flush()
    Total.objects.create(name="later")  # as in the table of an unmanaged model
    assert f"the rows of {_TOTAL} are not known" in _load(file)


@on_postgres
@pytest.mark.usefixtures("projected")
def test_rows_that_row_security_hides_are_missed_by_dump_and_load(dump):
    sql(f"ALTER TABLE {_TOTAL} ENABLE ROW LEVEL SECURITY")
    sql("SET ROLE pg_read_all_data")
    file, warning = dump()
    sql("RESET ROLE")
    assert f"but not all rows of {_TOTAL}." in warning
    _flush()
    assert f"the rows of {_TOTAL} are not known" in _load(file)


@on_postgres
@pytest.mark.usefixtures("projected")
def test_the_tables_of_other_schemas_count_too(dump):
    sql("CREATE SCHEMA audit")
    for number in range(12):
        sql(f"CREATE TABLE audit.t{number:02} AS SELECT 1 AS n")
    assert "audit.t08, audit.t09 and 2 more." in dump()[1]


@on_sqlite
@pytest.mark.parametrize("origin", ["SqlStore", "before migration 0002"])
def test_the_warnings_need_no_recorded_tables(migrated, dump, origin):
    if origin == "SqlStore":
        project(lambda _event, _tx: None, SqlStore(migrated))
    else:
        call_command("migrate", "bridge", "0001", verbosity=0)
        project(apply, DjangoStore())
        sql("DROP TABLE bridge_projection_tables")
        sql("DROP TABLE bridge_projection_flushed")
        old, warning = dump()
        assert warning == ""
        call_command("migrate", "bridge", verbosity=0)
        _flush()
        assert "the rows of the tables are not known" in _load(old)
        project(apply, DjangoStore(), partitions=2)
    Total.objects.create(name="all")
    (file, warning), (whole, quiet) = dump("bridge", "django.Applied"), dump()
    assert f"offsets of projection totals, but not all rows of {_TOTAL}." in warning
    _flush()
    assert f"the rows of {_TOTAL} are not known" in _load(file)
    _flush()
    assert (quiet, _load(whole)) == ("", "")


@on_sqlite
@pytest.mark.usefixtures("migrated")
def test_a_fixture_loads_quietly_if_no_projection_has_run(dump):
    Applied.objects.create(number=0)
    file, warning = dump("django")
    _flush()
    assert (warning, _load(file)) == ("", "")
    project(apply, DjangoStore())
    assert applied() == [0, *ALL]


def test_after_flush_a_projection_stops_until_a_dump_is_loaded(projected, dump):
    file, _ = dump()
    _flush()
    _flush()
    for store in (DjangoStore(), SqlStore(projected)):
        _assert_refused(dump, "`manage.py flush` has deleted its offsets", store)
    now = {(TOPIC, 0): PartitionStart("id", 99)}
    with pytest.raises(OperatorError, match="flush"):  # the first step with start="now"
        _with(DjangoStore(), lambda store: store.control.initialize("totals", now))
    assert _load(file) == ""
    _assert_goes_on()
    assert _claim(DjangoStore(), partition=1).next_offset == 0


@on_sqlite
@pytest.mark.usefixtures("projected")
def test_after_flush_a_reset_or_new_topics_let_it_start():
    _flush()
    _reset()
    _assert_goes_on()
    assert _claim(DjangoStore(), partition=1).next_offset == 0
    _flush()
    _claim(DjangoStore(), "recreated")
    _flush()
    with pytest.raises(OperatorError, match="flush"):
        _claim(DjangoStore(), "recreated")


@on_sqlite
@pytest.mark.usefixtures("projected")
def test_a_cancelled_flush_leaves_no_mark(monkeypatch):
    monkeypatch.setattr("builtins.input", lambda _: "no")
    call_command("flush", stdout=io.StringIO())
    assert ProjectionOffset.objects.exists()
    assert sql("SELECT COUNT(*) FROM bridge_projection_flushed") == (0,)


@on_sqlite
@pytest.mark.usefixtures("migrated")
def test_each_transaction_test_case_may_project_the_same_topic():
    class Case(TransactionTestCase):
        def test_first(self):
            _assert_goes_on()

        def test_flush_by_hand(self):
            _assert_goes_on()
            _flush()

        test_second = test_first

    result = unittest.defaultTestLoader.loadTestsFromTestCase(Case).run(unittest.TestResult())
    assert (result.testsRun, result.errors, result.failures) == (3, [], [])


@pytest.mark.parametrize(
    ("statement", "tables"),
    [
        ('INSERT INTO "A" ("n") VALUES (%s) ON CONFLICT("n") DO UPDATE SET "n" = 1', ["A"]),
        ("INSERT IGNORE INTO `a` (`n`) VALUES (1) ON DUPLICATE KEY UPDATE n = 1", ["a"]),
        ('INSERT OR IGNORE INTO "a" VALUES (1)', ["a"]),
        ('UPDATE "shop"."a" SET n = 1', ["shop.a"]),
        ("DELETE `a` FROM `a` INNER JOIN b ON (a.n = b.n)", ["a"]),
        ("/* x */ delete from only Shop.A", ["shop.a"]),
        ("-- x\nWITH d AS (DELETE FROM a RETURNING n) INSERT INTO b SELECT n FROM d", ["a", "b"]),
        (
            "UPDATE a SET n = 1; MERGE INTO b USING a ON true WHEN MATCHED THEN\nUPDATE SET",
            ["a", "b"],
        ),
        ('SELECT REPLACE(n, 1, 2) FROM "a" FOR UPDATE OF "a"', []),
    ],
)
def test_the_tables_of_a_statement(statement, tables):
    assert list(written_tables(statement, "postgresql")) == tables
