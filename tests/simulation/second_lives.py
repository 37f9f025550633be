"""Entities that are deleted and created again, so that their sequence numbers repeat.

The relays and their oracle identify a row by its entity and number. So the journal counts on, and
the numbers of a second life are lowered where a projection reads them. A life ends with a Kafka
transaction, because within one a relay would notice the lower number.
"""

import math
from collections.abc import Mapping

from bridge.records.inbound import Event, InboundRecord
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
        self._least_heads = {f"e-{index}": rng.randint(1, 4) for index in entities}
        self._last_numbers: dict[str, int] = {}

    def __contains__(self, entity: str) -> bool:
        return entity in self._least_heads

    def published(self, heads: Mapping[str, int]) -> None:
        """Take the highest numbers of the entities in a committed transaction."""
        for entity, head in heads.items():
            if head >= self._least_heads.get(entity, math.inf):
                self._last_numbers.setdefault(entity, head)

    def renumbered(self, record: InboundRecord) -> InboundRecord:
        """Return a record with the number that its event has in its own life."""
        last = self._last_numbers.get((record.key or b"").decode())
        headers = dict(record.headers)
        if last is None or (number := int(headers["ce_sequence"])) <= last:
            return record
        lowered = self._first_number + number - last - 1
        headers |= {"ce_sequence": b"%d" % lowered, _JOURNAL_NUMBER: b"%d" % number}
        return record._replace(headers=list(headers.items()))


def journal_number(event: Event) -> int:
    """Return the number that the journal has for an event."""
    return int(event.metadata.get(_JOURNAL_NUMBER, event.sequence_nr))
