"""The partitions that may hold the same entity go to one worker."""

import asyncio
from types import SimpleNamespace

import pytest

from bridge.core.model.cursor import TopicIdentity
from bridge.kafka.consume.lane_assignor import LaneAssignor
from bridge.projections.worker.lanes import LaneFinder
from bridge.records.subscription import Subscription
from bridge.records.topic_names import TopicNames


def _lanes(counts):
    """Each topic has had the counts that are given, and has the last of them."""
    names = {j: TopicNames(app="shop", journal=j, template="{journal}.{tag}") for j in "xy"}

    async def counts_of(topic):
        return counts[topic.name]

    topics = {name: TopicIdentity(name, "id", had[-1]) for name, had in counts.items()}
    return asyncio.run(LaneFinder(Subscription("ab", names), counts_of).lanes(topics))


@pytest.mark.parametrize(
    ("counts", "lanes"),
    [
        ({"x.a": [3], "x.b": [3]}, 3),
        ({"x.a": [12], "x.b": [6]}, 6),
        ({"x.a": [4, 6], "x.b": [6]}, 2),
        ({"x.a": [2], "x.b": [3]}, 1),
    ],
)
def test_a_key_has_all_its_partitions_in_one_lane(counts, lanes):
    found = _lanes(counts)
    assert len(found) == lanes
    for key_hash in range(100):
        homes = {(name, key_hash % count) for name, had in counts.items() for count in had}
        assert sum(homes <= set(lane) for lane in found) == 1


def test_the_topics_of_different_journals_are_not_merged():
    assert _lanes({"x.a": [3], "y.b": [3]}) == []


def test_members_get_whole_lanes_and_share_the_rest():
    counts = {"x.a": [4], "x.b": [2], "y.a": [2]}
    assignor = LaneAssignor()
    assignor.lanes = _lanes(counts)
    cluster = SimpleNamespace(partitions_for_topic=lambda name: range(counts[name][0]))
    members = {name: assignor.metadata(counts) for name in ("one", "two")}
    given = {name: found.assignment for name, found in assignor.assign(cluster, members).items()}
    assert given == {
        "one": [("x.a", [0, 2]), ("x.b", [0]), ("y.a", [0])],
        "two": [("x.a", [1, 3]), ("x.b", [1]), ("y.a", [1])],
    }
