"""`bridge uninstall` passes over no unpublished row of an outbox table, and updates resend none."""

import itertools

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.integration.poller import PolledOutbox, url_of

every_source = pytest.mark.parametrize(
    ("product", "log"), list(itertools.product(["postgresql", "mariadb"], [True, False]))
)


@pytest.fixture
def outbox(request, tmp_path, kafka, app, product):
    return PolledOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)


def _refusal(stage):
    refused = stage.bridge.end_of_call("uninstall")
    assert (refused.code != 0, "events-present" in refused.err) == (True, True), refused
    assert "`bridge relay --until-caught-up`" in " ".join(refused.err.split())
    return " ".join(refused.err.split())


@every_source
@pytest.mark.sampled
@pytest.mark.slow_cases("postgresql-True")
def test_uninstall_waits_for_the_backfill_and_for_new_rows(outbox, log):
    outbox.add("sent")
    outbox.sql("UPDATE outbox SET sent_at = now()")
    outbox.add("a", "b")
    outbox.configure_for(log=log)
    outbox.bridge.call("init")
    assert "2 events not known to be published" in _refusal(outbox)
    outbox.drain()
    outbox.add("a")
    assert "1 event not known to be published" in _refusal(outbox)
    outbox.drain()
    assert "published" not in outbox.bridge.call("uninstall")
    assert outbox.consumed() == {"a": [0, 1], "b": [0]}
    assert outbox.bridge.call("uninstall") == "journal orders: uninstalled\n"


@pytest.mark.slow
@every_source
def test_the_hint_of_uninstall_works_if_a_shard_has_no_rows_or_a_filter_drops_them(outbox, log):
    outbox.add("a")
    outbox.configure_for(log=log, topics={"exclude": ["other"]}, more={"relay": {"shards": 2}})
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    outbox.add("a", topic="other")
    outbox.drain()
    outbox.bridge.call("uninstall")


@every_source
@pytest.mark.sampled
def test_rows_that_were_never_to_be_published_do_not_hold_up_uninstall(outbox, log):
    outbox.add("a")
    outbox.configure_for(log=log, columns={"sent": None}, start="now")
    outbox.bridge.call("init")
    outbox.bridge.call("uninstall")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("product", "log"), [("postgresql", True), ("postgresql", False), ("mariadb", False)]
)
def test_uninstall_needs_no_brokers_if_the_database_shows_that_all_is_published(outbox, log):
    outbox.add("a")
    outbox.configure_for(log=log)
    outbox.bridge.call("init")
    outbox.drain()
    outbox.servers = "unused.invalid:9092"
    outbox.configure_for(log=log)
    outbox.bridge.call("uninstall")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("product", "log", "journal"),
    [("mariadb", True, {}), ("postgresql", False, {"outbox_retention_ms": -1})],
)
def test_uninstall_goes_on_and_says_so_if_only_the_brokers_could_tell(outbox, log, journal):
    outbox.configure_for(log=log, **journal)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    outbox.servers = "unused.invalid:9092"
    outbox.configure_for(log=log, **journal)
    assert "cannot know whether every row is published" in outbox.bridge.call("uninstall")


@pytest.mark.slow
@pytest.mark.parametrize(("product", "log"), [("mariadb", False), ("postgresql", False)])
def test_uninstall_refuses_without_brokers_if_the_database_shows_a_waiting_row(outbox, log):
    journal = {"columns": {"sent": None}, "topics": {"name": "{app}.{tag}"}, "start": "now"}
    outbox.configure_for(log=log, **journal)
    outbox.bridge.call("init")
    outbox.drain()
    outbox.add("a")
    outbox.servers = "unused.invalid:9092"
    outbox.configure_for(log=log, **journal)
    assert "1 event not known to be published (Kafka" in _refusal(outbox)
    outbox.bridge.call("uninstall", "--drop-events")


@pytest.mark.sampled
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
@pytest.mark.parametrize("log", [True, False])
@pytest.mark.slow_cases("False-mariadb")
def test_clearing_the_mark_resends_nothing(outbox, log):
    admin = AdminClient({"bootstrap.servers": outbox.servers})
    admin.create_topics([NewTopic(outbox.topic, 4)])[outbox.topic].result(30)
    outbox.add("polled")
    outbox.poll(outbox.producer())
    outbox.configure_for(log=log, topics={"partitioner": "crc32"})
    outbox.bridge.call("init")
    outbox.add("relayed")
    outbox.drain()
    outbox.sql("UPDATE outbox SET sent_at = now()")
    outbox.sql("UPDATE outbox SET sent_at = NULL")
    outbox.drain()
    assert outbox.verified() == {"missing": 1, "foreign": 1, "compared": 1}
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert outbox.consumed() == outbox.written

    outbox.sql("UPDATE outbox SET sent_at = now() WHERE message_key = 'polled'")
    assert outbox.verified() == {"foreign": 1, "compared": 1}

    outbox.sql("UPDATE outbox SET sent_at = NULL")
    for command in (["uninstall"], ["init"], ["cursors", "reanchor", "--yes", "--drop-events"]):
        outbox.bridge.call(*command)
    assert outbox.consumed() == {"polled": [0, 0], "relayed": [0]}
