"""The relay's cache of schema ids, which keeps known schemas flowing while the registry is down."""

import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Literal

from bridge.config.schema_registry import SubjectStrategy
from bridge.core.model.parking import REGISTRY_UNAVAILABLE
from bridge.errors import BridgeError, SetupError, UnavailableError
from bridge.kafka.schema_registry.client import RegistryClient, SchemaRefusedError
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.base import UnencodableError

__all__ = ["MAX_WAITING_EVENTS", "SchemaIds", "subject_of"]

MAX_WAITING_EVENTS = 1_000
"""The most events to park in one outage, well below the number of entities that stops a relay."""

_MIN_PAUSE_S = 1.0
_SHARE_OF_TIME = 0.2

_Part = Literal["key", "value"]
_Key = tuple[str, AvroSchema, _Part] | str
"""A schema of a topic; or a subject, for its latest version."""


def subject_of(
    strategy: SubjectStrategy, topic: str, schema: AvroSchema, part: _Part = "value"
) -> str:
    """Return a schema's subject, as Confluent's TopicName and TopicRecordName strategies do."""
    return f"{topic}-{part if strategy == 'topic' else schema.name}"


class SchemaIds:
    """Resolves the schemas of one shard; not thread-safe.

    Args:
        may_park: how many events with unknown schemas to park in an outage, so that others pass.

    Attributes:
        outage: the registry's error, while events wait for it.
    """

    def __init__(
        self,
        client: RegistryClient,
        strategy: SubjectStrategy,
        *,
        auto_register: bool,
        may_park: int = 0,
        clock_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._client = client
        self._strategy: SubjectStrategy = strategy
        self._auto_register = auto_register
        self._may_park = may_park
        self._clock_s = clock_s
        self._ids: dict[_Key, int] = {}
        self._latest: dict[str, AvroSchema] = {}
        self._registered: dict[AvroSchema, int] = {}
        self._to_confirm: deque[tuple[int, str]] = deque()
        self._refused: dict[_Key, str] = {}
        self._awaited: _Key | None = None
        self._parked = 0
        self._retry_at_s = self._refresh_at_s = 0.0
        self.outage: BridgeError | None = None

    def id_of(self, topic: str, schema: AvroSchema, part: _Part = "value") -> int:
        """Return the id of a schema for a topic's keys or values.

        Raises:
            UnencodableError: the event is to be parked.
            BridgeError: the registry failed, and the relay must wait or stop.
        """
        found = self._registered.get(schema)
        return self._id((topic, schema, part)) if found is None else found

    def latest(self, subject: str) -> AvroSchema:
        """Return a subject's latest schema at the first call. It keeps its id in every topic.

        Raises:
            UnencodableError, BridgeError: as `id_of` does.
        """
        self._id(subject)
        return self._latest[subject]

    def refresh(self) -> None:
        """Forget refusals; retry after an outage, or else confirm one cached id.

        Raises:
            OperatorError: the registry no longer has that id's schema.
        """
        self._refused.clear()
        began_s = self._clock_s()
        if began_s < self._refresh_at_s:
            return
        if self._awaited is not None:
            self._resolve(self._awaited)
        elif self._to_confirm:
            self._to_confirm.rotate()
            with suppress(UnavailableError, SetupError):  # no event waits for the answer
                self._client.schema(*self._to_confirm[0])
        self._refresh_at_s = self._next_call_s(began_s)

    def close(self) -> None:
        """Close the connection to the registry."""
        self._client.close()

    def _id(self, key: _Key) -> int:
        if (found := self._ids.get(key)) is not None:
            return found
        if key not in self._refused and (
            self.outage is None or self._clock_s() >= self._retry_at_s
        ):
            self._resolve(key)
        if key in self._ids:
            return self._ids[key]
        if key in self._refused or self.outage is None:
            raise UnencodableError(self._refused[key])
        if not self._ids or self._parked >= self._may_park:
            raise self.outage.detached()
        self._parked += 1
        raise UnencodableError(
            "it waits for the schema registry, and is released when that is back "
            f"({self.outage.what})",
            REGISTRY_UNAVAILABLE,
        )

    def _next_call_s(self, began_s: float) -> float:
        """Calls block the reader, so a registry that hangs gets only a share of its time."""
        return began_s + max(_MIN_PAUSE_S, (self._clock_s() - began_s) / _SHARE_OF_TIME)

    def _resolve(self, key: _Key) -> None:
        """Ask the registry, and store the id, the refusal or the outage."""
        began_s = self._clock_s()
        try:
            found, schema = self._fetch(key) if isinstance(key, str) else self._find(*key)
            for cached in self._to_confirm:
                if cached[0] == found and cached[1] != schema.fingerprint:
                    self._client.schema(*cached)  # raises: the id has been assigned twice
        except UnavailableError as e:
            self.outage, self._awaited = e.detached(), key
            self._retry_at_s = self._refresh_at_s = self._next_call_s(began_s)
            return
        except UnencodableError as e:
            self._refused[key] = str(e)
        else:
            self._ids[key] = found
            if isinstance(key, str):
                self._latest[key], self._registered[schema] = schema, found
            if (found, schema.fingerprint) not in self._to_confirm:
                self._to_confirm.append((found, schema.fingerprint))
        self.outage, self._awaited, self._parked = None, None, 0

    def _fetch(self, subject: str) -> tuple[int, AvroSchema]:
        try:
            found = self._client.latest(subject)
        except SchemaRefusedError as e:
            raise UnencodableError(f"subject {subject} of records.subjects: {e}") from None
        if found is None:
            raise UnencodableError(f"the registry has no subject {subject}; see records.subjects")
        return found

    def _find(self, topic: str, schema: AvroSchema, part: _Part) -> tuple[int, AvroSchema]:
        """Look a schema up or register it. One that Java refuses is used, but never registered."""
        subject = subject_of(self._strategy, topic, schema, part)
        try:
            found = self._client.look_up(subject, schema)
            if found is None and self._auto_register and not schema.problem:
                found = self._client.register(subject, schema)
        except SchemaRefusedError as e:
            refusal = f"the registry refuses {schema.name} for subject {subject}: {e}"
            raise UnencodableError(refusal) from None
        if found is None:
            raise UnencodableError(
                f"{schema.name} is not registered for subject {subject}"
                + (
                    f", and Java's Avro library refuses it: {schema.problem}"
                    if schema.problem
                    else "; see `bridge schema check --register`"
                )
            )
        return found, schema
