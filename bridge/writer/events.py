"""The event that an application appends, and its limits.

Limits are checked when writing, because a relay that meets a bad row later can only stop or park.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, is_dataclass
from typing import Any, ClassVar, Protocol, Self

from pydantic import BaseModel

from bridge.records.json_null import JSON_NULL

__all__ = [
    "BIGINT_MAX",
    "BIGINT_MIN",
    "NAME_MAX_CHARACTERS",
    "TAGS_MAX",
    "Event",
    "Model",
    "is_model_class",
]

NAME_MAX_CHARACTERS = 255
"""The limit for a persistence id, tag, event type, content type or metadata key. It keeps index
rows (a third of an 8 KiB page) and record headers small, and other journals have it too.
"""

TAGS_MAX = 64
"""Tags per event: each one adds a record to the relay's transaction."""

BIGINT_MIN, BIGINT_MAX = -(2**63), 2**63 - 1


class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]


type Model = BaseModel | _Dataclass


def is_model_class(kind: object) -> bool:
    """Return whether this is the class of a pydantic model or of a dataclass."""
    return isinstance(kind, type) and (issubclass(kind, BaseModel) or is_dataclass(kind))


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One event, before it has a sequence number.

    Attributes:
        type: name of the event type, not empty; becomes the record's ``ce_type``. If the payload
            is a model, it defaults to the name of its class.
        payload: a mapping, such as a `TypedDict`, is stored as JSON (UTF-8, no spaces, keys in
            their order), bytes as they are, a str as UTF-8. A UUID, Decimal, date, time,
            datetime, timedelta or lazy string of Django's becomes a JSON string, and an `Enum` its
            value. Other values that JSON does not have (NaN, sets, keys that are not str) are
            refused. A pydantic model or a dataclass is stored as pydantic's JSON, with aliases; its
            validators do not run again. It is refused if that JSON would lack one of its values.
        tags: each becomes one topic; repeated ones count once, order is kept.
        metadata: string pairs that travel as record headers (``traceparent``, …). Keys are header
            tokens; ``content-type`` and names starting with ``ce_`` or ``bridge_`` are reserved.
        timestamp_ms: the event's own time in ms since 1970-01-01 UTC; None: time of the append.
        content_type: media type of the payload; None: ``application/json`` for a dict or a model,
            ``text/plain;charset=utf-8`` for a str, ``application/octet-stream`` for bytes.
    """

    type: str = ""
    payload: Mapping[str, Any] | bytes | str | Model
    tags: Sequence[str] = ()
    metadata: Mapping[str, str] = field(default_factory=dict)
    timestamp_ms: int | None = None
    content_type: str | None = None

    def __post_init__(self) -> None:
        if self.type == "" and is_model_class(type(self.payload)):
            object.__setattr__(self, "type", type(self.payload).__name__)

    @classmethod
    def tombstone(
        cls,
        *,
        type: str,  # noqa: A002 - the field's name
        tags: Sequence[str] = (),
        metadata: Mapping[str, str] | None = None,
        timestamp_ms: int | None = None,
    ) -> Self:
        """Return an event that deletes its entity's key in the topics of ``topics.compacted``.

        Its payload is JSON's ``null``, which is also its value in any other topic. A projection
        gets it as a deletion from either kind of topic.
        """
        return cls(
            type=type,
            payload=JSON_NULL,
            tags=tags,
            metadata=metadata or {},
            timestamp_ms=timestamp_ms,
            content_type="application/json",
        )
