"""Entities that are deleted and created again, so that their sequence numbers repeat.

The relays and their oracle identify a row by its entity and number. So the journal counts on, and
the numbers of a second life are lowered where a projection reads them.
"""

from bridge.envelope.inbound import Event, InboundRecord
from tests.simulation.plan import UNNUMBERED, Plan, RandomStreams

__all__ = ["SecondLives", "journal_number"]

_JOURNAL_NUMBER = "journal-number"


class SecondLives:
    """Gives every other entity a first life of a few events."""

    def __init__(self, plan: Plan, streams: RandomStreams) -> None:
        rng = streams.of("created_again")
        is_on = "created_again" in plan.faults and plan.ordering not in UNNUMBERED
        entities = range(0, plan.entities if is_on else 0, 2)
        self._first_number = plan.first_number
        self._lengths = {f"e-{index}": rng.randint(1, 5) for index in entities}

    def __contains__(self, entity: str) -> bool:
        return entity in self._lengths

    def renumbered(self, record: InboundRecord) -> InboundRecord:
        """Return a record with the number that its event has in its own life."""
        length = self._lengths.get((record.key or b"").decode())
        headers = dict(record.headers)
        if length is None or (number := int(headers["ce_sequence"])) < self._first_number + length:
            return record
        headers |= {"ce_sequence": b"%d" % (number - length), _JOURNAL_NUMBER: b"%d" % number}
        return record._replace(headers=list(headers.items()))


def journal_number(event: Event) -> int:
    """Return the number that the journal has for an event."""
    return int(event.metadata.get(_JOURNAL_NUMBER, event.sequence_nr))
