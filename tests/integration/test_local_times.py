"""An outbox table with local times: `discover`, `check`, the relay, `verify` and the clean-up."""

from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from ruamel.yaml import YAML
from sqlalchemy import make_url

from bridge.config import load_config
from bridge.journals.registry import open_outbox_table
from tests.hostile.relays import Relay
from tests.integration.poller import DATABASES, PolledOutbox, url_of

_HOUR_MS = 3_600_000
_TOKYO = ZoneInfo("Asia/Tokyo")


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    found = PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)
    if found.is_postgres:
        found.sql("ALTER TABLE outbox ALTER created_at TYPE timestamp(3)")
    return found


def _retype(outbox, kind):
    outbox.sql("ALTER TABLE outbox DROP created_at", f"ALTER TABLE outbox ADD created_at {kind}")


def _write(outbox, key, time):
    columns = "topic, message_key, body, created_at"
    insert = f"INSERT INTO outbox ({columns}) VALUES (:topic, :key, '1', '{time}')"
    outbox.sql(insert, topic=outbox.topic, key=key)


def _wall_clock(hours):
    return f"{datetime.now(UTC) + timedelta(hours=hours):%Y-%m-%d %H:%M:%S}"


def _times(outbox):
    return sorted(
        (one.key.decode(), dict(one.headers)["ce_time"].decode()) for one in outbox.records()
    )


@contextmanager
def _server_at(outbox, hours):
    """Give new sessions this offset; yield the name under which bridge proposes it."""
    if outbox.is_postgres:
        zone = {9: "Asia/Tokyo", -8: "+08:00"}[hours]  # in POSIX, a plus is west
        outbox.sql(f"ALTER DATABASE {make_url(outbox.url).database} SET TimeZone = '{zone}'")
        yield zone.replace("+", "-")
        return
    outbox.sql(f"SET GLOBAL time_zone = '{hours:+03}:00'")
    try:
        yield f"{hours:+03}:00"
    finally:
        outbox.sql("SET GLOBAL time_zone = DEFAULT")


def _findings(outbox):
    checks = outbox.bridge.end_of_call("check", "--connect", "--json").json["checks"]
    assert any("reachable and prepared" in one["what"] for one in checks), checks
    return [one for one in checks if "time zone" in one["what"]]


def _levels(outbox):
    return [one["level"] for one in _findings(outbox)]


def _proposed_zone(outbox):
    found = outbox.bridge.call("discover", outbox.url, "--bootstrap-servers", outbox.servers)
    return YAML(typ="safe").load(found)["journals"]["outbox"]["columns"].get("timezone")


@pytest.mark.sampled
@pytest.mark.parametrize(("hours", "level"), [(9, "error"), (-8, "warning")], ids=["east", "west"])
@pytest.mark.slow_cases("mariadb-west")
def test_discover_and_check_notice_the_servers_local_time(outbox, hours, level):
    outbox.configure_for(log=False)
    outbox.bridge.call("init")
    with _server_at(outbox, hours) as zone:
        _write(outbox, "idle", _wall_clock(-72))
        assert (_levels(outbox), _proposed_zone(outbox)) == (["note"], zone)
        outbox.add("by default")
        [found] = _findings(outbox)
        assert (found["level"], f'"{zone}"' in found["hint"]) == (level, True), found
        assert _proposed_zone(outbox) == zone
        _write(outbox, "in UTC", _wall_clock(0))
        outbox.sql("DELETE FROM outbox WHERE message_key = 'by default'")
        assert (_levels(outbox), _proposed_zone(outbox)) == ([], None)
        outbox.sql("DELETE FROM outbox")
        outbox.add("by default")
        outbox.configure_for(log=False, columns={"timezone": zone})
        outbox.bridge.call("init")
        outbox.bridge.call("dlq", "replay", "--all")
        assert _levels(outbox) == []


@pytest.mark.slow_cases("postgresql")
def test_on_a_server_in_utc_only_a_time_ahead_of_the_clock_is_reported(outbox):
    outbox.configure_for(log=False)
    outbox.bridge.call("init")
    _write(outbox, "idle", _wall_clock(-8))
    assert (_levels(outbox), _proposed_zone(outbox)) == ([], None)
    _write(outbox, "ahead", _wall_clock(9))
    assert (_levels(outbox), _proposed_zone(outbox)) == (["warning"], "+09:00")


def test_a_column_with_a_zone_is_neither_reported_nor_shifted_in_the_log(outbox):
    kind = "timestamptz" if outbox.is_postgres else "timestamp NULL"
    _retype(outbox, f"{kind} DEFAULT CURRENT_TIMESTAMP")
    with _server_at(outbox, 9):
        assert _proposed_zone(outbox) is None
        outbox.configure_for(log=True, columns={"timezone": "-08:00"})
        _write(outbox, "backfill", "2024-07-01 21:00:00")
        outbox.bridge.call("init")
        _write(outbox, "new", "2024-07-01 21:00:00")
        outbox.drain()
    assert _times(outbox) == [(key, "2024-07-01T12:00:00.000Z") for key in ("backfill", "new")]


def test_a_parked_row_of_the_backfill_keeps_a_time_that_has_a_zone(outbox):
    _retype(outbox, "timestamptz" if outbox.is_postgres else "timestamp NULL")
    with _server_at(outbox, 9):
        _write(outbox, "parked", "2024-07-01 21:00:00")
        outbox.sql("UPDATE outbox SET topic = NULL")
        outbox.configure_for(log=True)
        outbox.bridge.call("init")
        outbox.drain()
        outbox.configure_for(log=True, topics={"all": outbox.topic})
        with Relay(outbox.bridge):
            outbox.bridge.call("dlq", "replay", "--all", "--wait", "90")
    assert _times(outbox) == [("parked", "2024-07-01T12:00:00.000Z")]


@pytest.mark.sampled
@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
@pytest.mark.slow_cases("postgresql-log")
def test_after_the_hint_parked_events_are_published_and_none_is_duplicated(outbox, log):
    limit = {"message.timestamp.after.max.ms": str(_HOUR_MS), "retention.ms": "-1"}
    admin = AdminClient({"bootstrap.servers": outbox.servers})
    admin.create_topics([NewTopic(outbox.topic, 1, 1, config=limit)])[outbox.topic].result()
    outbox.configure_for(log=log, more={"records": {"timestamp": "event"}})
    _write(outbox, "before", "2024-07-01 21:00:00")
    outbox.bridge.call("init")
    local = datetime.now(_TOKYO).replace(microsecond=0, tzinfo=None)
    _write(outbox, "parked", local)
    outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert [key for key, _ in _times(outbox)] == ["before"]
    [found] = _findings(outbox)
    assert "Run `bridge init`, and restart" in found["hint"]

    outbox.configure_for(log=log, columns={"timezone": "Asia/Tokyo"})
    outbox.bridge.call("init")
    _write(outbox, "after", "2024-07-01 21:00:00")
    outbox.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
    outbox.drain()
    parked = local - timedelta(hours=9) if log else local  # the trigger's copy keeps its time
    expected = [
        ("after", "2024-07-01T12:00:00.000Z"),
        ("before", "2024-07-01T21:00:00.000Z"),
        ("parked", f"{parked.isoformat()}.000Z"),
    ]
    assert _times(outbox) == expected
    outbox.bridge.verify()
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert _times(outbox) == expected


def _as_old_as(hours, form, east):
    time = datetime.now(UTC) - timedelta(hours=hours)
    if form in ("ms", "s"):
        return int(time.timestamp()) * (1000 if form == "ms" else 1)
    return _wall_clock(east - hours)


@pytest.mark.parametrize(
    ("form", "east"),
    [("ms", 0), ("s", 0), ("text", 0), ("text", -8), ("time", 0), ("time", 9), ("time", -8)],
)
def test_the_clean_up_lists_only_rows_beyond_the_age(outbox, form, east):
    if form != "time":
        _retype(outbox, "varchar(40)" if form == "text" else "bigint")
    columns = {"timestamp_format": form, "timezone": f"{east:+03}:00" if east else None}
    outbox.configure_for(log=False, columns=columns, delete_after_ms=2 * _HOUR_MS)
    outbox.bridge.call("init")
    for key, hours in (("old", 3), ("young", 1), ("ahead", -1)):
        _write(outbox, key, _as_old_as(hours, form, east))
    with closing(open_outbox_table(load_config(outbox.bridge.config, {}), "orders")) as table:
        table.delete(list(table.old_rows(10)))
    assert outbox.keys_in_table() == ["ahead", "young"]
