"""Recovery's reads leave time for a retry within the 30 s in which publishing resumes."""

from itertools import count
from types import SimpleNamespace

import pytest

from bridge.errors import UnavailableError
from bridge.kafka.client import deadline
from bridge.kafka.client.admin_calls import BrokerWait
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume import ranges
from bridge.kafka.produce.open_transactions import KafkaTails


def test_a_silent_read_ends_after_ten_seconds_and_the_next_has_a_new_consumer(monkeypatch):
    seconds, clock, closed = count(1), SimpleNamespace(now_s=0), []

    def silent_consumer(*_):
        return SimpleNamespace(
            assign=lambda _: None,
            poll=lambda _: setattr(clock, "now_s", next(seconds)),
            close=lambda: closed.append(clock.now_s),
        )

    monkeypatch.setattr(deadline, "time", SimpleNamespace(monotonic=lambda: clock.now_s))
    monkeypatch.setattr(ranges, "create_client", silent_consumer)
    monkeypatch.setattr(ranges, "BrokerWait", lambda limit_s, _: BrokerWait(limit_s, None))
    tails = KafkaTails(KafkaSettings("localhost:1", {}))
    for _ in range(2):
        with pytest.raises(UnavailableError, match="could not be read up to offset 5"):
            tails.read({("shop.red", 0): (0, 5)}, committed=False)
    assert closed == [10, 20]
