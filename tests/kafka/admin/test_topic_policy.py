"""A setting that protects events may be dropped only where the brokers' default is the same."""

import pytest

from bridge.kafka.admin.topic_settings import in_sync_settings, optional_settings

IN_SYNC, UNCLEAN = "min.insync.replicas", "unclean.leader.election.enable"
WANTED = {"cleanup.policy": "compact", "segment.ms": "600000", IN_SYNC: "2", UNCLEAN: "false"}


@pytest.mark.parametrize(
    ("brokers", "optional"),
    [
        ([], {UNCLEAN}),
        ([{IN_SYNC: "2"}, {IN_SYNC: "2"}], {IN_SYNC, UNCLEAN}),
        ([{IN_SYNC: "2", UNCLEAN: "false"}, {IN_SYNC: "1", UNCLEAN: "true"}], set()),
    ],
)
def test_optional_settings(brokers, optional):
    assert optional_settings(WANTED, brokers) == {"segment.ms", *optional}


def test_a_tag_topic_is_created_where_unclean_elections_cannot_be_forbidden():
    wanted = WANTED | {"cleanup.policy": "delete"}
    assert optional_settings(wanted, [{UNCLEAN: "true"}]) == {"segment.ms", UNCLEAN}


@pytest.mark.parametrize(
    ("replicas", "default", "expected"),
    [(2, 1, None), (3, 0, "2"), (3, 1, "2"), (5, 3, "3"), (3, 4, "3")],
)
def test_a_higher_default_of_in_sync_replicas_stands(replicas, default, expected):
    assert in_sync_settings(replicas, default).get(IN_SYNC) == expected
