"""Proposals for replacing a poller, and the marks on each change of meaning."""

import re
from dataclasses import replace

import pytest
from ruamel.yaml import YAML

from bridge.adopt.discover.differences import differences
from bridge.adopt.discover.output import proposal_yaml
from bridge.adopt.discover.sample import sample_record
from bridge.adopt.discover.tables import Obstacle
from bridge.config import Config
from tests.adopt.test_guesses import NO_LOG, PLAIN, SETTINGS, proposed, table, unsure, values

KAFKA = "id:serial topic key payload:json"
DEBEZIUM = "aggregatetype aggregateid type payload:json"
STORE = "id:serial stream_id version:integer type data:json"
NOW_MS = 1_700_000_000_000
PAST, FUTURE = "2023-01-01 00:00:00", "2024-01-01 00:00:00"


def polled(columns, *marks):
    """Return a table that names its topics, with a row for each value of its further columns."""
    rows = (("1", "orders", "o-1", {"n": 1}, *m) for m in marks)
    return table("outbox", f"{KAFKA} {columns}", *rows)


def with_default(facts, name):
    return replace(
        facts, columns={**facts.columns, name: facts.columns[name]._replace(has_default=True)}
    )


def warnings(facts):
    journal = proposed(facts).config.journals["outbox"]
    return "\n".join(differences(facts, journal.effective_layout, NOW_MS))


def test_a_row_that_names_its_topic_keeps_it():
    found = proposed(polled("", ()))
    assert "topic: orders" in sample_record(found)[0]
    assert found.topics["name"].unsure
    assert "topics.partitioner" in found.topics["name"].reason


def test_other_topics_are_new_and_marked():
    found = proposed(table("outbox", f"id:uuid {DEBEZIUM}"))
    assert (found.topics["name"].value, found.topics["name"].unsure) == ("{app}.{tag}", True)
    assert "sent" not in found.columns


def test_a_topic_that_is_escaped_is_named():
    found = proposed(table("outbox", KAFKA, ("1", "a/b", "o-1", {})))
    assert found.topics["name"].seen == ["a/b becomes a--2fb"]
    assert "a/b" not in proposal_yaml(SETTINGS, found, SETTINGS.url)


@pytest.mark.parametrize(
    ("facts", "sent"),
    [
        (polled(""), False),
        (polled("sent_at:time?"), "sent_at"),
        (polled("is_published:boolean"), "is_published"),
        (polled("published:integer", ["0"]), "published"),
        (polled("pending:boolean"), {"pending": False}),
        (polled("status", ["NEW"], ["UNSENT"], ["SENT"]), {"status": ["SENT"]}),
        (replace(polled("state", ["new"]), distinct={"state": ("done",)}), {"state": ["done"]}),
        (polled("status:integer sent_at:time?", ["1", None]), "sent_at"),
        (polled("sent_at:time", [PAST], ["0001-01-01 00:00:00"]), "sent_at"),
        (polled("status processed_at:time?", ["SENT", PAST], ["DEAD", PAST]), {"status": ["SENT"]}),
        (polled("status sent_at:time?", ["COMPLETED", None]), "sent_at"),  # an order's status
        (polled("published_at:time", [PAST]), False),
        (with_default(polled("published_at:time?", [PAST]), "published_at"), False),
    ],
)
def test_the_pollers_mark_is_proposed_and_marked(facts, sent):
    found = proposed(facts)
    assert (found.columns["sent"].value, "sent" in unsure(found)) == (sent, True)
    text = proposal_yaml(SETTINGS, found, SETTINGS.url)
    assert Config.model_validate(YAML().load(text)) == found.config
    assert re.search("^ +sent: .* # UNSURE", text, re.MULTILINE)


@pytest.mark.parametrize(
    ("column", "seen"), [("status:integer", "1"), ("status", "PENDING"), ("sent", "Y")]
)
def test_a_mark_whose_values_are_unknown_is_left_to_the_user(column, seen):
    found = proposed(polled(column, [seen]))
    assert "sent" not in found.columns
    assert ("`start: now`" in unsure(found)["start"], found.keys["start"].seen) == (True, [seen])


@pytest.mark.parametrize(("column", "moves"), [("is_archived:boolean", True), ("region", False)])
def test_a_partition_key_that_changes_rules_out_the_log_for_an_event_store_too(column, moves):
    store = table("events", f"{STORE} {column}", unique=("id", "stream_id version"))
    found = proposed(replace(store, partition_key=(column.partition(":")[0],)))
    assert ("install" in found.keys, "ordering" in found.keys) == (moves, not moves)


def test_only_an_outbox_gives_up_its_sequence_numbers_for_the_mark():
    store = table("events", f"{STORE} published:boolean", unique=("id", "stream_id version"))
    found = proposed(store)
    assert ("sequence_nr" in found.columns, "start" in unsure(found)) == (True, True)
    found = proposed(replace(store, name="outbox"))
    assert ("sequence_nr" in found.columns, found.columns["sent"].value) == (False, "published")


@pytest.mark.parametrize("url", [SETTINGS.url, None])
@pytest.mark.parametrize(("columns", "age"), [("created_at:time", 604_800_000), ("", 0)])
def test_clean_up_is_a_comment_that_works_without_its_sign(columns, age, url):
    text = proposal_yaml(SETTINGS, proposed(polled(columns)), url)
    for shown, expected in ((text, None), (text.replace("# delete_after", "delete_after"), age)):
        document = YAML().load(shown)
        journal = document.get("config", document)["journals"]["outbox"]
        assert journal.get("delete_after_ms") == expected


def test_clean_up_is_not_offered_where_it_is_refused():
    store = table("events", STORE, unique=("id", "stream_id version"))
    for tables in ([store], [table("t_1.outbox", PLAIN), table("t_2.outbox", PLAIN)]):
        assert "delete_after_ms" not in proposal_yaml(SETTINGS, proposed(*tables), "url")


@pytest.mark.parametrize(
    ("source", "archive"),
    [
        ("outbox", "outbox_archive"),
        ("outbox", "outbox_2023"),
        ("outbox", "alt_outbox"),
        ("outbox_pending", "outbox_sent"),
        ("OutboxNew", "OutboxDLQ"),
        ("public.outbox", "history.outbox"),
    ],
)
def test_an_archive_is_neither_merged_nor_preferred(source, archive):
    tables = table(archive, PLAIN), table(source, PLAIN)
    found = proposed(*tables)
    assert not found.config.journals["outbox"].has_many_tables
    assert found.table is tables[1]
    assert f"--table {tables[0]}" in unsure(found)["table"]


def test_tenants_are_merged_without_their_archives_and_kept_apart():
    names = [f"t_{n}.{name}" for n in (1, 2) for name in ("outbox", "outbox_archive")]
    row = ("e-1", "order", "1", "Placed", {})
    found = proposed(*(table(name, f"id:uuid {DEBEZIUM}", row) for name in names))
    assert (found.keys["schema"].value, found.keys["table"].value) == ("t_*", "outbox")
    assert unsure(found).keys() >= {"table", "persistence_id"}
    record = "\n".join(sample_record(found)[0])
    assert ("key: t_1/1" in record, "$schema=t_1" in record) == (True, True)


def test_a_tenant_column_becomes_a_header():
    found = proposed(table("outbox", f"{PLAIN} tenant_id"))
    assert (found.columns["headers"].value, "headers" in unsure(found)) == (
        ["id", "tenant_id"],
        True,
    )


@pytest.mark.parametrize(
    ("columns", "added"),
    [("id:serial", {"id": "id"}), ("id:uuid created_at:time", {"timestamp": "created_at"})],
)
def test_a_named_layout_is_ordered_by_the_tables_own_id_or_time(columns, added):
    facts = table("outbox", f"{columns} {DEBEZIUM}")
    found = proposed(facts)
    assert (found.keys["layout"].value, values(found.columns)) == ("debezium-outbox", added)
    assert "No id or time orders" not in warnings(facts)
    assert ("equal times may be published out of order" in warnings(facts)) == ("id" not in added)


@pytest.mark.parametrize(
    ("facts", "words"),
    [
        (table("outbox", f"id:uuid {DEBEZIUM}"), "out of order"),
        (polled("available_at:time"), "available_at says that they are due later"),
        (polled("next_attempt_at:time", [FUTURE]), "next_attempt_at says"),
        (polled("release_at:time", [FUTURE]), "release_at says"),
        (polled("valid_from:time", [FUTURE]), "valid_from says"),
        (polled("blocked_until:time", [FUTURE]), "blocked_until says"),
        (polled("published_at:time?", [FUTURE]), "published_at says"),
        (polled("timestamp:time", [FUTURE]), "timestamp says"),
        (polled("remind_at", [FUTURE]), "remind_at says"),
        (polled("wake_ms:integer", [str(NOW_MS + 3_600_000)]), "wake_ms says"),
        (polled("status", ["Delayed"]), "status says"),
        (table("outbox", KAFKA, ("1", "t", "k", {})), "payload is empty in some"),
        (table("outbox", f"{KAFKA}?"), "later UPDATE"),
        (with_default(table("outbox", KAFKA), "payload"), "later UPDATE"),
        (polled("event_type", ["Placed"]), "envelope"),
        (table("outbox", "id:serial aggregate_id payload:json", ("1", "o-1", "[]")), "envelope"),
        (polled("partition:integer?"), "partition is ignored"),
        (polled("headers:bytes"), "No headers come from headers"),
    ],
)
def test_a_difference_is_named(facts, words):
    assert words in warnings(facts)


def test_a_plain_table_has_no_differences():
    columns = "created_at:time next_retry_at:time expires_at:time sent_at:time?"
    facts = polled(columns, [PAST, PAST, FUTURE, None])
    assert warnings(replace(facts, partition_key=("created_at",))) == ""


@pytest.mark.parametrize("name", ["account_no", "locked_until", "lease_until", "updated_at"])
def test_a_number_a_lease_or_a_local_time_is_no_due_time(name):
    assert "due later" not in warnings(polled(f"{name}:integer", [str(NOW_MS + 3_600_000)]))


def test_rows_that_move_with_their_mark_get_the_trigger():
    found = proposed(replace(polled("sent_at:time?"), partition_key=("sent_at",)))
    assert (found.keys["install"].value, "partition" in unsure(found)["install"]) == (
        "outbox",
        True,
    )


def test_the_log_is_preferred_if_the_trigger_needs_a_setting_too():
    log, trigger = [NO_LOG, NO_LOG._replace(remedy="another")], Obstacle("trigger", False, "trust")
    found = proposed(table("outbox", PLAIN), obstacles=[*log, trigger])
    assert (found.keys["ordering"].value, found.required) == ("wal", log)
    assert found.for_trigger == [trigger]
