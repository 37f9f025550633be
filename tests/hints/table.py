"""The table of cases, which the modules `causes_*` fill, and the codes that have none."""

from collections.abc import Callable
from typing import NamedTuple

_STORE = {"layout": "actor-ts", "table": "outbox"}
_JOURNALS = {
    "trigger": ("postgres", {"ordering": "snapshot"}),
    "wal": ("postgres", {}),
    "gaps": ("mariadb", {"ordering": "gaps"}),
    "binlog": ("mariadb", {}),
    "gtids": ("mysql", {}),
    "mongodb": ("mongodb", {"layout": "actor-ts", "ordering": "auto"}),
    "sqlite": ("sqlite", {"ordering": "auto"}),
}

COMMANDS = "`bridge "
"""As a key of a cause's result: at this point, run the commands that the hint quotes."""


class Case(NamedTuple):
    """A way to stop a relay.

    Attributes:
        cause: takes a `Scene`. It returns None if the hint's commands are all there is to do.
            Otherwise it maps words of the hint to the actions that they ask for.
        kind: a key of `_JOURNALS`, then "+store" for sequence numbers and "+now" for `start: now`.
        in_ci: the others are `slow`.
    """

    code: str
    cause: Callable
    kind: str
    in_ci: bool
    servers: str

    @property
    def database(self):
        return _JOURNALS[self.kind.partition("+")[0]][0]

    @property
    def journal(self):
        name, *options = self.kind.split("+")
        keys = _JOURNALS[name][1] | (_STORE if "store" in options else {})
        return keys | ({"start": "now"} if "now" in options else {})


CASES: list[Case] = []


def stops_with(code, kinds="trigger", *, in_ci="", servers="shared"):
    """Add a case for each of these kinds of journal.

    Args:
        servers: "own database" or "secured broker", if the shared servers will not do.
    """

    def add(cause):
        CASES.extend(Case(code, cause, one, one in in_ci.split(), servers) for one in kinds.split())
        return cause

    return add


NO_RELAY_STOPS = {
    "only another command raises it": (
        "install-conflict",
        "events-present",
        "reanchor-refused",
        "cut-over-refused",
        "command-refused",
        "replay-incomplete",
    ),
    "only a projection raises it": (
        "handler-unavailable",
        "projection-rebuilding",
        "projection-handler",
        "projection-offsets",
        "projection-stores",
        "projection-tags",
    ),
    "the relay is unready, and goes on by itself": (
        "registry-unavailable",
        "journal-stalled",
        "check-overdue",
    ),
    "the relay parks the tag's events": ("topic-collision",),
}

FOLLOWED_ELSEWHERE = {
    "loss-reported": (
        "integration/test_left_out_rows.py",
        "test_rows_without_a_topic_are_parked_and_deleted_ones_are_counted",
    ),
    "risk-refused": (
        "integration/test_risks.py",
        "test_a_slot_without_a_limit_is_refused_until_the_remedy_is_followed",
    ),
    "database-slots": (
        "integration/test_risks.py",
        "test_a_relay_without_a_free_slot_names_the_cause",
    ),
    "recovery-refused": (
        "integration/test_missing_markers.py",
        "test_a_relay_that_cannot_identify_its_records_stops_and_its_hint_works",
    ),
}

NOT_CAUSED = {
    "the default of its class, for a fault without a known cause or remedy": (
        "unavailable",
        "operator",
        "internal",
    ),
}
"""A relay can stop with these, and no test follows their hints."""
