"""Topics that change under the relay: deleted, or with a size limit too low for an event."""

import pytest
from confluent_kafka.admin import AdminClient

from tests.hostile.relays import Relay
from tests.integration.administration import Administrator
from tests.integration.conftest import LONG_SESSIONS, StageFactory
from tests.integration.load import Load
from tests.integration.stage import Stage, event_ids, rows
from tests.services import KafkaBroker, KafkaFactory
from tests.waiting import wait_until

_OPERATOR = 6
_STOP = {"relay": {"on_poison": "stop"}}


@pytest.fixture
def administrator(kafka: KafkaBroker) -> Administrator:
    return Administrator(kafka.bootstrap_servers)


def test_a_deleted_topic_stops_the_relay_which_reports_the_possible_loss(
    make_stage: StageFactory, administrator: Administrator
) -> None:
    stage = make_stage(more=LONG_SESSIONS)
    kept = rows("kept", 2, tags=("audit",))
    with stage.relay() as relay:
        stage.append(kept)
        stage.wait_for(kept)
        with Load(stage.url, threads=1):
            stage.wait_for_traffic(relay)
            administrator.delete_topic(stage.topic())
            assert relay.wait(90) == _OPERATOR
    said = relay.printed()
    assert f"topic {stage.topic()} (id " in said
    assert "rows were published since all topics last matched, from position snapshot" in said
    # The other topic is unchanged, and the deleted one has not been recreated.
    assert event_ids(stage.records()) == [event.id for event in kept]


@pytest.mark.slow
def test_the_only_topic_deleted_between_two_relays_is_reported_and_not_auto_created(
    make_stage: StageFactory, private_kafka: KafkaFactory
) -> None:
    broker = private_kafka(1, {"auto.create.topics.enable": "true"})  # Kafka's default
    stage = make_stage(servers=broker.bootstrap_servers)
    stage.append(rows("p", 1))
    stage.bridge.run("relay", "--until-caught-up")
    Administrator(stage.servers).delete_topic(stage.topic())
    ended = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert (ended.code, f"topic {stage.topic()} (id " in ended.err) == (_OPERATOR, True), ended
    admin = AdminClient({"bootstrap.servers": stage.servers})
    assert stage.topic() not in admin.list_topics(timeout=30).topics


@pytest.mark.slow
def test_too_few_brokers_for_a_new_topic_park_nothing(stage: Stage) -> None:
    """Brokers return the same error while some of them are restarting."""
    stage.bridge.run("relay", "--until-caught-up")
    events = rows("p", 3)
    stage.append(events)
    with Relay(stage.bridge.but_for("topics.replication_factor", 2, "twofold")) as relay:
        wait_until(lambda: "INVALID_REPLICATION_FACTOR" in relay.printed(), 60, "the reason")
        assert relay.terminate() == 0
    stage.bridge.run("relay", "--until-caught-up")
    assert event_ids(stage.records()) == [event.id for event in events]


@pytest.mark.slow
def test_an_oversize_event_optionally_stops_the_relay_and_harms_no_small_one(
    make_stage: StageFactory, administrator: Administrator
) -> None:
    stage = make_stage(more=_STOP)
    administrator.create_topic(stage.topic(), {"max.message.bytes": "2000"})
    small, large, later = rows("s", 1, padding=100), rows("l", 1, padding=5000), rows("b", 1)
    stage.append([*small, *large, *later])
    with stage.relay() as relay:
        assert relay.wait() == _OPERATOR
    said = relay.printed()
    size = next(int(word[1:]) for word in said.split() if word[:1] == "(" and word[1:].isdigit())
    assert size > len(large[0].payload), "the size counts key, headers and framing"
    assert "journal orders: event 'l'/1" in said
    assert "max.message.bytes=2000" in said
    assert event_ids(stage.records()) == [small[0].id]

    administrator.set_topic(stage.topic(), "max.message.bytes", "20000")
    stage.bridge.run("relay", "--until-caught-up")
    assert event_ids(stage.records()) == [e[0].id for e in (small, large, later)]
    stage.judge()


def test_an_event_just_within_the_limit_of_its_topic_is_published(
    stage: Stage, administrator: Administrator
) -> None:
    """Small ones beside it share its topic; a batch of all of them would be too large."""
    administrator.create_topic(stage.topic(), {"max.message.bytes": "2000"})
    stage.append([*rows("a", 40, padding=300), *rows("l", 1, padding=1400), *rows("b", 40)])
    stage.bridge.run("relay", "--until-caught-up")
    stage.judge()


@pytest.mark.slow
def test_a_limit_lowered_while_the_relay_runs_is_detected(
    make_stage: StageFactory, administrator: Administrator
) -> None:
    stage = make_stage(more=_STOP)
    with stage.relay() as relay:
        first = rows("a", 1, padding=5000)
        stage.append(first)
        stage.wait_for(first)
        administrator.set_topic(stage.topic(), "max.message.bytes", "2000")
        many = [e for n in range(30) for e in rows(f"e{n}", 4, padding=400)]
        stage.append(many)
        stage.wait_for(many)
        relay.check_alive()
        stage.append([*rows("a", 1, start=2, padding=5000), *rows("z", 1)])
        assert relay.wait(40) == _OPERATOR
    assert "event 'a'/2" in relay.printed()
    assert set(event_ids(stage.records())) == {event.id for event in [*first, *many]}
    administrator.set_topic(stage.topic(), "max.message.bytes", "20000")
    stage.bridge.run("relay", "--until-caught-up")
    stage.judge()
