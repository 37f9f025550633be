"""The counters of a relay process."""

from prometheus_client import CollectorRegistry

from bridge.service.relay_activity import RelayActivity


def test_switchovers_are_counted_by_shard_from_zero():
    registry = CollectorRegistry()
    RelayActivity("orders", 2, registry).switched_over(1)
    counts = [
        registry.get_sample_value(
            "bridge_database_switchovers_total", {"journal": "orders", "shard": shard}
        )
        for shard in "01"
    ]
    assert counts == [0, 1]
