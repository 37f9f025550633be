"""Open the journal's side of a comparison."""

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.verify import VerifySource
from bridge.journals.registry import open_verify_source
from bridge.kafka.factory import kafka_topics, published_heads

__all__ = ["open_source"]


def open_source(
    config: Config, name: str, cursor: Cursor | None, *, contents: bool = False
) -> VerifySource:
    """Call `open_verify_source` with the published heads that Kafka holds."""

    def heads() -> HeadsView:
        return published_heads(config, name, kafka_topics(config))

    return open_verify_source(config, name, cursor, heads, contents=contents)
