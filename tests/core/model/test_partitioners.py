"""The hashes of other clients."""

import pytest

from bridge.core.model.partitioners import KEY_HASHES


@pytest.mark.parametrize(
    ("key", "computed_by_kafkajs"),
    [
        ("a", 1337597815),
        ("ab", 461407235),
        ("abc", 1545667907),
        ("abcd", 7668264),
        ("order-1", 1308957835),
        ("Straße-ü", 33635330),
        ("日本語のキー", 674095707),
        ("3f2504e0-4f89-41d3-9a0c-0305e82c3301", 1020651947),
    ],
)
def test_the_legacy_partitioner_of_kafkajs(key, computed_by_kafkajs):
    assert KEY_HASHES["kafkajs-legacy"](key.encode()) == computed_by_kafkajs
