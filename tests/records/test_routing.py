"""Which changes of the configuration move events, and which journal owns a topic."""

from dataclasses import replace

import pytest
from pydantic import ValidationError

from bridge.config import Config
from bridge.core.model.cursor import TopicIdentity
from bridge.kafka.factory import routing_of, topic_names
from bridge.records.routing import routing_changes
from tests.core.relay.harness import committed

_JOURNAL = {"url": "sqlite:///journal.db", "layout": "actor-ts"}
_BEFORE = {"map": {"paid": "payments"}, "all": "everything"}
_LONG_TAG = "x" * 300


def _config(topics, **journals):
    journals = {name: _JOURNAL | keys for name, keys in ({"orders": {}} | journals).items()}
    kafka = {"bootstrap_servers": "localhost:9092"}
    return Config.model_validate(
        {"app": "shop", "kafka": kafka, "journals": journals, "topics": topics}
    )


def _cursor(*tags):
    config = _config(_BEFORE)
    topics = tuple(
        TopicIdentity(name, "id", 1) for name in topic_names(config, "orders").of_tags(tags)
    )
    return replace(committed(0), app="shop", topics=topics, routing=routing_of(config, "orders"))


def _moves(cursor, topics, /, **journal):
    return routing_changes(cursor, routing_of(_config(_BEFORE | topics, orders=journal), "orders"))


@pytest.mark.parametrize(
    ("topics", "journal", "expected"),
    [
        ({"name": "{tag}"}, {}, "tag 'red' from topic shop.red to red"),
        ({"map": {}}, {}, "tag 'paid' from topic payments to shop.paid"),
        ({"map": {"paid": "payments", "red": "r"}}, {}, "tag 'red' from topic shop.red to r"),
        ({"all": "rest"}, {}, "topics.all from everything to rest"),
        ({}, {"topics": {"name": "{app}.o.{tag}"}}, "tag 'red' from topic shop.red to shop.o.red"),
        ({}, {"columns": {"tags": ["sales"]}}, 'tags ["sales"]'),
        ({}, {"columns": {"persistence_id": "tenant"}}, "to (id tenant,"),
    ],
)
def test_a_change_that_moves_events_is_named(topics, journal, expected):
    (move,) = _moves(_cursor("red", "paid"), topics, **journal)
    assert expected in move


@pytest.mark.parametrize(
    ("topics", "journal"),
    [
        ({"map": {"paid": "payments", "unused": "elsewhere"}}, {}),
        ({"map": {"paid": "payments", "unused": "payments"}}, {}),
        ({"exclude": ["red"], "all": None}, {}),
        ({"name": "{app}.o.{tag}", "map": {"paid": "payments", "red": "shop.red"}}, {}),
        ({"name": "{journal}.{tag}"}, {"topics": {"name": "{app}.{tag}"}}),
        ({}, {"columns": {"payload": "body", "event_type": "kind"}}),
    ],
)
def test_other_changes_need_no_acceptance(topics, journal):
    assert _moves(_cursor("red", "paid"), topics, **journal) == []


def test_a_topic_whose_name_ends_in_a_hash_moves_with_the_template():
    (move,) = _moves(_cursor(_LONG_TAG), {"name": "{tag}"})
    assert "the tag of topic shop.xxx" in move


@pytest.mark.parametrize(
    ("tag", "accepted", "expected"),
    [
        ("red", {"name": "v2.{tag}"}, "tag 'red' from topic v2.red to shop.red"),
        ("red", {"map": {"paid": "payments", "red": "r"}}, "tag 'red' from topic r to shop.red"),
        ("paid", {"map": {}}, "tag 'paid' from topic shop.paid to payments"),
        ("red", {"all": "rest"}, "topics.all from rest to everything"),
        (_LONG_TAG, {"name": "v2.{tag}"}, "the tag of topic shop.xxx"),
    ],
    ids=["name", "mapped", "unmapped", "all", "hash"],
)
def test_the_old_routing_is_refused_before_the_accepted_one_has_a_topic(tag, accepted, expected):
    cursor = replace(_cursor(tag), routing=routing_of(_config(_BEFORE | accepted), "orders"))
    assert _moves(cursor, accepted) == []
    (move,) = _moves(cursor, {})
    assert expected in move


def test_a_cursor_of_an_earlier_schema_takes_the_configured_routing():
    assert _moves(replace(_cursor("red"), routing=None), {"name": "{tag}"}) == []


def test_the_journal_that_names_a_topic_more_exactly_owns_it():
    own = {"name": "{app}.billing.{tag}", "map": {"due": "shop.due"}, "all": None}
    config = _config(_BEFORE, billing={"topics": own})
    orders, billing = topic_names(config, "orders"), topic_names(config, "billing")
    for topic, owner, other in [
        ("shop.red", orders, billing),
        ("payments", orders, billing),
        ("shop.billing.red", billing, orders),
        ("shop.due", billing, orders),
    ]:
        assert owner.may_be_tag_topic(topic)
        assert not other.may_be_tag_topic(topic)
        assert other.other_owner(topic) == owner.journal


@pytest.mark.parametrize(
    ("own", "problem"),
    [
        ({"map": {}, "all": None}, "journals.NAME.topics.name"),
        ({"name": "b.{tag}", "all": None}, "merge them into one topic"),
        ({"name": "b.{tag}", "map": {}, "all": "payments"}, "merge them into one topic"),
        ({"name": "{tag}.b", "map": {}, "all": None}, "could share a topic"),
        ({"name": "b.{tag}", "map": {}, "all": "shop--x"}, "marks internal topics"),
        ({"name": "b.{tag}", "partitions": 3}, "partitions"),
    ],
)
def test_two_journals_never_share_a_topic(own, problem):
    with pytest.raises(ValidationError) as refused:
        _config(_BEFORE, billing={"topics": own})
    assert problem in repr(refused.value.errors())
