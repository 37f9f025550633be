"""A topic that is deleted during a request about several is no outage."""

import pytest
from confluent_kafka import KafkaError, KafkaException

from bridge.adopt.learning.topic_survey import TopicSurvey
from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client import stale_metadata
from bridge.kafka.client.offsets import KafkaOffsets
from bridge.kafka.client.settings import KafkaSettings
from tests.integration.administration import Administrator


@pytest.mark.parametrize("method", ["facts", "first_with_records"])
def test_the_other_topics_are_reported(kafka, app, method, monkeypatch):
    administrator, names = Administrator(kafka.bootstrap_servers), [f"{app}.kept", f"{app}.gone"]
    for name in names:
        administrator.create_topic(name, {})
    topics = KafkaTopics(KafkaSettings(kafka.bootstrap_servers, {}), TopicDefaults(1, 1))
    describe = topics._describe

    def describe_and_delete(wanted):
        found = describe(wanted)
        if names[1] in found:
            administrator.delete_topic(names[1])
        return found

    monkeypatch.setattr(stale_metadata, "_LIMIT_S", 0.5)
    monkeypatch.setattr(topics, "_describe", describe_and_delete)
    found = getattr(topics, method)(names)
    assert list(found or ()) == (names[:1] if method == "facts" else [])


def test_a_survey_outlasts_a_topic_whose_leader_has_just_resigned(kafka, app, monkeypatch):
    administrator, names = Administrator(kafka.bootstrap_servers), [f"{app}.kept", f"{app}.gone"]
    for name in names:
        administrator.create_topic(name, {})
    survey, at_once = TopicSurvey(KafkaSettings(kafka.bootstrap_servers, {})), KafkaOffsets.at_once

    def while_deleting(*_):
        monkeypatch.setattr(KafkaOffsets, "at_once", at_once)
        administrator.delete_topic(names[1])
        raise KafkaException(KafkaError(KafkaError.NOT_LEADER_FOR_PARTITION))

    monkeypatch.setattr(KafkaOffsets, "at_once", while_deleting)
    assert {topic for topic, _ in survey._offset_ranges(names)} == {names[0]}
