"""Find the outbox router among a connector's transforms, and judge the others."""

import re
from typing import Final

from bridge.adopt.debezium_import.connector import Connector
from bridge.errors import ConfigError

__all__ = ["Transforms"]

_ROUTER: Final = "io.debezium.transforms.outbox.EventRouter"
_MESSAGE_DECODER: Final = ".DecodeLogicalDecodingMessageContent"
_TRACER: Final = "io.debezium.transforms.tracing.ActivateTracingSpan"
_HEARTBEATS: Final = re.compile(r"\^?__debezium-heartbeat[^|]*")


class Transforms:
    """A connector's chain of transforms.

    Attributes:
        router: the prefix of the outbox router's options, such as ``transforms.outbox.``.
        decoder: that of the transform which passes logical decoding messages to it, if any.
        tracer: that of a separate transform which reads the span context, if any.
    """

    def __init__(self, connector: Connector) -> None:
        self._connector = connector
        self._chain = [f"transforms.{name}." for name in connector.listed("transforms")]
        routers = [prefix for prefix in self._chain if self._type(prefix) == _ROUTER]
        if len(routers) != 1:
            raise ConfigError(
                f"connector: transforms has {len(routers)} outbox event routers",
                f"import a connector with one transform of type {_ROUTER}",
            )
        self.router = routers[0]
        self._before = self._chain[: self._chain.index(self.router)]
        decoders = (
            transform
            for transform in self._before
            if self._type(transform).endswith(_MESSAGE_DECODER)
        )
        self.decoder = next(decoders, None)
        self.tracer = next(
            (transform for transform in self._chain if self._type(transform) == _TRACER), None
        )

    def check(self, source: str) -> None:
        """Reject the transforms that touch events. `source` ends the name of their first topic."""
        connector = self._connector
        for prefix in self._chain:
            is_routed = prefix != self.router and prefix not in self._before
            applies = self._applies(prefix, None if is_routed else source)
            if prefix not in (self.router, self.decoder):
                if applies is not False and prefix != self.tracer:
                    connector.reject(f"{prefix}type", "bridge does not apply this transform")
                connector.ignore(f"{prefix}*")
            elif not applies:
                what = "may not hold" if applies is None else "does not hold"
                connector.reject(f"{prefix}predicate", f"{what} for the events; bridge routes all")
        unused = connector.unread("transforms.*", "predicates*")
        connector.ignore(*(name for name in unused if not name.startswith(self.router)))

    def _type(self, prefix: str) -> str:
        return self._connector.get(f"{prefix}type")

    def _applies(self, prefix: str, source: str | None) -> bool | None:
        """Return whether a transform's predicate holds for events; None if that is unknown."""
        connector = self._connector
        negated = connector.flag(f"{prefix}negate")
        if not (name := connector.get(f"{prefix}predicate")):
            return True
        kind = self._type(f"predicates.{name}.").rpartition(".")[2]
        pattern = connector.get(f"predicates.{name}.pattern")
        if kind == "RecordIsTombstone" and source:
            return negated
        if kind == "TopicNameMatches" and _HEARTBEATS.fullmatch(pattern):
            return negated
        if kind != "TopicNameMatches" or source is None or "*" in source:
            return None
        topic = f"{connector.get(connector.first('topic.prefix', 'database.server.name'))}.{source}"
        try:
            return bool(re.fullmatch(pattern, topic)) != negated
        except re.error:  # syntax that only Java has
            return None
