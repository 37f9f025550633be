"""Purging without a running relay."""

from contextlib import closing
from pathlib import Path

from bridge.config import load_config
from bridge.journals.registry import open_outbox
from bridge.kafka.client.brokers import brokers_of
from bridge.relay.process.outbox_purger import published_by_all
from tests.contracts.outbox import purge

__all__ = ["purge_all"]


def purge_all(file: Path, name: str = "orders") -> None:
    """Run one purge round, unless the outbox is empty."""
    config = load_config(file, {})
    outbox, published = (
        open_outbox(config, name),
        published_by_all(config, name, brokers_of(config)),
    )
    assert outbox is not None
    assert published is not None
    with closing(outbox):
        if outbox.checkpoint() is not None:
            purge(outbox, published.cursor, published.parked)
