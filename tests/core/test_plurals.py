"""Counts are in good English."""

import pytest

from bridge.core.plurals import count_of


@pytest.mark.parametrize(
    ("count", "words", "text"),
    [
        (0, ["row"], "0 rows"),
        (1, ["row"], "1 row"),
        (2_000, ["new row"], "2,000 new rows"),
        (1, ["entity waits", "entities wait"], "1 entity waits"),
        (2, ["entity waits", "entities wait"], "2 entities wait"),
    ],
)
def test_the_words_agree_with_the_count(count, words, text):
    assert count_of(count, *words) == text
