"""The records in partition 0 of the parked topic that pause a journal's relays.

A pause has the form of a release request: commands write both outside the relays' transactions,
and pauses are stored in that form. Its key sets it apart from the requests for entities.
"""

import json
from dataclasses import dataclass

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.parking import ReleaseRequest
from bridge.errors import OperatorError
from bridge.records.parked_codec import PAUSE_KEY_PREFIX, decode_request, encode_request

__all__ = ["MAX_REASON", "OPERATOR", "Pause", "decode_pause", "encode_pause", "pause_key"]

OPERATOR = "operator"
"""The name of the pause that `bridge pause` sets. Each command's pause has a unique name."""

MAX_REASON = 200


@dataclass(frozen=True, slots=True)
class Pause:
    """A request that no relay publishes. Times are in Unix ms.

    Attributes:
        by: the operator or process that requested it.
        alert_at_ms: when it counts as forgotten.
        expires_at_ms: when it ends unless its command renews it; None if it lasts until resumed.
    """

    name: str
    by: str
    reason: str
    since_ms: int
    alert_at_ms: int
    expires_at_ms: int | None = None

    def is_active(self, now_ms: int) -> bool:
        """Return whether it has not expired."""
        return self.expires_at_ms is None or now_ms < self.expires_at_ms

    def as_json(self) -> dict[str, object]:
        """Return the keys that `bridge status` and the service port show."""
        return {
            "by": self.by,
            "reason": self.reason,
            "since_ms": self.since_ms,
            "alert_at_ms": self.alert_at_ms,
            "expires_at_ms": self.expires_at_ms,
        }

    def __str__(self) -> str:
        return f"by {self.by}: {self.reason}" if self.reason else f"by {self.by}"


def pause_key(name: str) -> bytes:
    """Return the key of a pause; a tombstone ends it."""
    return PAUSE_KEY_PREFIX + name.encode()


def encode_pause(pause: Pause) -> bytes:
    """Encode a pause."""
    note = json.dumps(
        [pause.reason[:MAX_REASON], pause.alert_at_ms, pause.expires_at_ms], ensure_ascii=False
    )
    return encode_request(
        ReleaseRequest(STAND_IN_PREFIX, pause.name, None, pause.by, note, pause.since_ms)
    )


def decode_pause(value: bytes) -> Pause:
    """Decode a pause; raises `OperatorError` if the record is corrupt."""
    request = decode_request(value)
    try:
        reason, alert_at_ms, expires_at_ms = json.loads(request.note)
        ends = int(alert_at_ms), None if expires_at_ms is None else int(expires_at_ms)
    except (ValueError, TypeError) as e:
        raise OperatorError(
            f"the pause {request.request_id!r} in the parked topic cannot be read ({e})",
            "another producer wrote it; write a tombstone for its key",
            code="state-unreadable",
        ) from e
    return Pause(request.request_id, request.by, str(reason), request.requested_at_ms, *ends)
