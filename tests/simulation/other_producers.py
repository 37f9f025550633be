"""Other services that write to the relay's tag topics. The oracle does not count their records."""

from collections.abc import Iterable
from contextlib import suppress
from random import Random

from bridge.core.relay.missing_markers import TransactionId
from bridge.records.outbound import OutboundRecord
from bridge.records.transactions import transaction_header, transaction_of
from tests.doubles.kafka.broker import BrokerError, MemoryBroker, ProducerSession
from tests.simulation.cluster import CURSORS, SimBroker
from tests.simulation.oracle import topic_of

__all__ = ["OtherProducers"]

_NAMES = ("other-1", "other-2")
_OTHER_JOURNAL = [("ce_source", "/other/orders"), ("ce_id", "x/1"), ("ce_tags", "[]")]


class OtherProducers:
    """Writes plain records, copies of the relay's records, and transactions of other journals.

    Args:
        projected: the tags of projections, which stop at a record that is not an event. Their
            topics get only copies.
        compacted: the topics that get no copies, which would be older states.
    """

    def __init__(
        self,
        broker: SimBroker,
        rng: Random,
        projected: Iterable[str],
        compacted: Iterable[str] = (),
    ) -> None:
        self._compacted = set(compacted)
        self._projected = set(map(topic_of, projected))
        self._broker = broker
        self._rng = rng
        self._open: dict[str, ProducerSession] = {}
        self._written: set[tuple[str, str, int]] = set()

    def act(self) -> bool:
        """Take one step; return whether the brokers accepted it."""
        rng = self._rng
        try:
            topics = self._broker.topics().items()
            tagged = [(n, t) for n, t in topics if not n.startswith("shop--")]
            name, topic = rng.choice(tagged)
            tp = name, rng.randrange(len(topic.partitions))
            steps = (self._plain, self._copy, self._in_transaction, self._in_transaction)
            (self._copy if name in self._projected else rng.choice(steps))(tp)
        except BrokerError:
            return False
        return True

    def end(self) -> None:
        """Abort their transactions, also those that lack a marker."""
        for name, *tp in sorted(self._written):
            session = self._broker.init(name)
            MemoryBroker.begin(self._broker, session)
            MemoryBroker.produce(self._broker, session, _record((tp[0], tp[1]), []))
            self._broker.abort(session)
        self._open.clear()
        self._written.clear()

    def _plain(self, tp: tuple[str, int]) -> None:
        for _ in range(self._rng.choice((1, 1, 1, 1, 2, 25))):
            self._broker.append(_record(tp, []))

    def _copy(self, tp: tuple[str, int]) -> None:
        """Append a record again, with all its headers.

        In the middle of a relay's transaction, that would be a reason for recovery to stop.
        """
        if tp[0] in self._compacted:
            return
        if (records := self._broker.committed(*tp)) and tp not in self._broker.places_in_use():
            one = self._rng.choice(records[-5:])
            copy = OutboundRecord(*tp, one.key, one.value, one.timestamp_ms, list(one.headers))
            self._broker.append(copy)

    def _in_transaction(self, tp: tuple[str, int]) -> None:
        """Continue or end a transaction, which has the number of the relay's next one."""
        broker, name = self._broker, self._rng.choice(_NAMES)
        session = self._open.pop(name, None)
        if session is not None and self._rng.random() < 0.7:
            with suppress(BrokerError):
                self._rng.choice((broker.commit, broker.abort))(session)
            return
        if session is None:
            MemoryBroker.begin(broker, session := broker.init(name))
        cursors = broker.written(CURSORS, tp[1] % broker.topics()[CURSORS].facts.partitions)
        last = transaction_of(cursors[-1].headers) or TransactionId(1, 0)
        self._written.add((name, *tp))
        headers = [*_OTHER_JOURNAL, transaction_header(last.next)]
        MemoryBroker.produce(broker, session, _record(tp, headers))
        self._open[name] = session


def _record(tp: tuple[str, int], headers: list[tuple[str, str]]) -> OutboundRecord:
    return OutboundRecord(*tp, b"other", b"{}", 1, list(headers))
