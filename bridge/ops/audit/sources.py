"""Open the journal's side of a comparison."""

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.verify import VerifySource
from bridge.journals.registry import open_verify_source
from bridge.kafka.factory import kafka_topics, published_heads
from bridge.ops.audit.numbered_source import NumberedSource

__all__ = ["open_source"]


def open_source(
    config: Config, name: str, cursor: Cursor | None, *, contents: bool = False
) -> VerifySource:
    """Call `open_verify_source`, and add what only Kafka holds: published heads, or numbers."""

    def heads() -> HeadsView:
        return published_heads(config, name, kafka_topics(config))

    if not config.journals[name].capabilities.numbers_events:
        return open_verify_source(config, name, cursor, heads, contents=contents)
    table = open_verify_source(config, name, None, heads, contents=contents)
    return NumberedSource(config, name, table, cursor)
