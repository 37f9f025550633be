"""No value of a row reaches the service port through an error."""

import pytest

from bridge.core.projection.offsets import PartitionKey
from bridge.errors import OperatorError, SetupError, UnavailableError, shortened
from bridge.projections.worker.blocked import blocked_error
from bridge.service.public_errors import error_json

_KEYS = ["ada@example.com", "o'ada@example.com", "\"'/1 ada@example.com", "x" * 150 + "ada@" * 99]


@pytest.mark.parametrize("key", _KEYS, ids=range(len(_KEYS)))
def test_no_key_is_shown(key):
    quoted, event = shortened(repr(key)), f"event {shortened(key)!r}/3"
    errors = [
        OperatorError(f"event {quoted}/3: metadata {key} is invalid", code="event-unsendable"),
        OperatorError(f"invalid input syntax: {key}", code="database-error"),
        SetupError(f"entity {quoted} is unfit", f"delete {quoted}", code="journal-unfit"),
        OperatorError(f"2 keys are unordered: {[key.encode()]}", code="take-over-refused"),
        UnavailableError(f"read model: applying {event}: Busy", code="database-unavailable"),
        blocked_error(PartitionKey("seen", "shop.red", 2), 7, event, "KeyError"),
    ]
    assert [shown for error in errors if "ada@" in str(shown := error_json(error))] == []


def test_a_failing_event_is_named_by_its_place_and_its_error():
    error = blocked_error(PartitionKey("seen", "shop.red", 2), 7, "event 'a'/3", "KeyError")
    assert error_json(error)["message"] == (
        "projection seen: an event (topic shop.red, partition 2, offset 7) could not be applied: "
        "KeyError"
    )


def test_a_servers_address_is_shown():
    what = 'PostgreSQL: connection to server at "db", port 5432 failed'
    assert error_json(UnavailableError(what, code="database-unavailable"))["message"] == what
