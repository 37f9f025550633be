"""Rows that `start: now` or an unfit table has left out are reported, and the hints work."""

import json
import uuid

import pytest

from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import url_of

_REANCHOR = ("cursors", "reanchor", "--yes")
_REINSTALL = (["uninstall"], ["init"], [*_REANCHOR, "--drop-events"])
_IGNORED = "but began with `start: now`"
_EVENTS = (
    "CREATE TABLE events (persistence_id varchar(255), sequence_nr bigint, payload text,"
    " tags text, timestamp bigint, PRIMARY KEY (persistence_id, sequence_nr))"
)


def _slow(*values):
    return pytest.param(*values, marks=pytest.mark.slow)


@pytest.fixture
def stage_on(request, tmp_path, kafka, app):
    def make(product):
        stage = OutboxStage(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
        stage.create_outbox()
        return stage

    return make


def _checked(stage):
    return stage.bridge.call("check", "--connect")


def _relay_log(stage):
    ended = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert ended.work_code == 0, ended
    return ended.err


def _published(stage):
    return [(json.loads(r.value)["n"], "bridge_late" in dict(r.headers)) for r in stage.records()]


@pytest.mark.parametrize(
    ("product", "journal"),
    [
        ("postgresql", {"ordering": "snapshot", "install": "outbox"}),
        _slow("postgresql", {"ordering": "snapshot", "install": "columns"}),
        _slow("postgresql", {"install": "none"}),
        _slow("mariadb", {"ordering": "gaps", "install": "outbox"}),
        _slow("mariadb", {"install": "none"}),
    ],
)
def test_a_re_anchor_obeys_a_later_start_at_the_beginning(stage_on, product, journal):
    stage = stage_on(product)
    append = "INSERT INTO events VALUES ('a', :n, :payload, 'order', 1700000000000)"
    stage.sql(_EVENTS, append, n=1, payload='{"n": 1}')
    stage.configure(layout="actor-ts", start="now", **journal)
    stage.bridge.call("init")
    stage.drain()
    stage.sql(append, n=2, payload='{"n": 2}')
    stage.configure(layout="actor-ts", **journal)
    assert _IGNORED in _relay_log(stage)
    assert "Otherwise run `bridge cursors reanchor`" in _checked(stage)
    stage.bridge.call(*_REANCHOR)
    assert _published(stage) == [(2, False), (1, True)]
    assert _IGNORED not in _checked(stage)


@pytest.mark.parametrize("product", ["mariadb", _slow("postgresql")])
def test_a_new_installation_publishes_the_older_rows_of_a_log(stage_on, product):
    stage = stage_on(product)
    stage.write("a", 1)
    stage.configure(start="now")
    stage.bridge.call("init")
    stage.write("a", 2)
    stage.drain()
    stage.configure()
    assert "`bridge init`, and `bridge cursors reanchor --drop-events`" in _checked(stage)
    for command in _REINSTALL:
        stage.bridge.call(*command)
    assert [n for n, _ in _published(stage)] == [2, 1]
    assert _IGNORED not in _checked(stage)


@pytest.mark.parametrize(
    ("product", "ordering"), [("postgresql", "snapshot"), _slow("mariadb", "gaps")]
)
def test_the_older_rows_of_an_outbox_table_with_a_trigger(stage_on, product, ordering):
    stage = stage_on(product)
    stage.write("a", 1)
    stage.configure(start="now", ordering=ordering)
    stage.bridge.call("init")
    stage.drain()
    stage.write("a", 2)
    stage.configure(ordering=ordering)
    assert _IGNORED in _relay_log(stage)
    if product == "mariadb":
        assert "Otherwise run `bridge cursors reanchor`" in _checked(stage)
        stage.bridge.call(*_REANCHOR)
        assert _published(stage) == [(2, False), (1, True)]
    else:
        assert "`bridge init`, and `bridge cursors reanchor`" in _checked(stage)
        for command in (["uninstall"], ["init"], _REANCHOR):
            stage.bridge.call(*command)
        stage.write("a", 3)
        stage.drain()
        assert stage.values() == {"a": [2, 1, 3]}
        assert stage.verified() == {"compared": 3}
    assert _IGNORED not in _checked(stage)


def _miss_a_low_id(stage, ordering):
    """Write a row without the trigger, with an id from before `bridge init`; return the repair."""
    stage.sql("ALTER TABLE outbox ADD n bigint")
    insert = "INSERT INTO outbox VALUES (:id, 'order', :key, 'Changed', '{\"n\": 1}', :n)"
    stage.sql(insert, id=str(uuid.uuid4()), key="old", n=5)
    stage.configure(start="now", ordering=ordering, columns={"id": "n"})
    stage.bridge.call("init")
    stage.drain()
    stage.sql(f"DROP TRIGGER bridge_outbox_copy{' ON outbox' * stage.is_postgres}")
    stage.sql(insert, id=str(uuid.uuid4()), key="slow", n=4)
    return stage.bridge.end_of_run("init")


def test_a_repair_reports_the_rows_of_unknown_age(stage_on):
    stage = stage_on("postgresql")
    said = _miss_a_low_id(stage, "snapshot").err
    assert "public.outbox has 1 unpublished row of unknown age" in said
    stage.sql(
        "WITH gone AS (DELETE FROM outbox WHERE aggregateid = 'slow' RETURNING *)"
        " INSERT INTO outbox SELECT * FROM gone"
    )
    stage.drain()
    assert stage.values() == {"slow": [1]}


def test_a_repair_after_a_rewrite_copies_only_the_missed_rows(stage_on):
    stage = stage_on("postgresql")
    stage.write("old", 1)
    stage.configure(start="now", ordering="snapshot")
    stage.bridge.call("init")
    stage.drain()
    stage.sql("ALTER TABLE outbox ADD audit float DEFAULT random()")
    stage.sql("DROP TRIGGER bridge_outbox_copy ON outbox")
    stage.write("missed", 1)
    assert "public.outbox has 1 unpublished row" in stage.bridge.end_of_run("init").err
    stage.drain()
    assert stage.values() == {"missed": [1]}


@pytest.mark.slow
def test_a_repair_on_mariadb_knows_the_old_rows_by_their_keys(stage_on):
    stage = stage_on("mariadb")
    assert _miss_a_low_id(stage, "gaps").code == 0
    stage.bridge.call(*_REANCHOR, "--same-history")
    stage.drain()
    assert stage.values() == {"slow": [1]}


def test_the_older_rows_of_an_unfit_table_are_counted_and_can_be_published(stage_on):
    stage = stage_on("postgresql")
    stage.create_outbox("outbox_b")
    stage.write("a", 1)
    stage.write("b", 1, 2, table="outbox_b")
    stage.sql("ALTER TABLE outbox_b RENAME payload TO body")
    stage.configure(table="outbox*")
    stage.bridge.call("init")
    stage.sql("ALTER TABLE outbox_b RENAME body TO payload")
    lines = [json.loads(line) for line in _relay_log(stage).splitlines() if line.startswith("{")]
    assert [one["rows"] for one in lines if one["event"] == "backfill_rows_missing"] == [2]
    assert "the backfill lacks 2 rows of public.outbox_b" in _checked(stage)
    for command in _REINSTALL:
        stage.bridge.call(*command)
    assert stage.values() == {"a": [1], "b": [1, 2]}
    assert "the backfill lacks" not in _checked(stage)
