"""One shard on an in-memory broker, whose markers a test can omit."""

from dataclasses import replace
from itertools import count
from types import SimpleNamespace

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.sharding import Shard
from bridge.core.relay.batching import BatchLimits
from bridge.core.relay.effects import Failed, Verdict
from bridge.records.cursor_codec import encode_cursor
from bridge.records.outbound import OutboundRecord
from bridge.records.transactions import transaction_header, with_transaction_header
from bridge.relay.shard.transactions.recovery import TransactionRecovery
from bridge.relay.shard.transactions.scope import ShardScope
from tests.contracts.publisher import BATCH_BYTES, a_cursor
from tests.doubles.kafka.adapters import MemoryCursorStore, MemoryPublisher, MemoryTopics
from tests.doubles.kafka.broker import MemoryBroker
from tests.doubles.kafka.open_transactions import MemoryTails

CURSORS, PARKED, HEADS = "cursors", "parked", "heads"
RED, BLUE = "red", "blue"
SOURCE = "/shop/orders"
NOW_MS = 1_800_000_000_000
_LIMITS = BatchLimits(10_000, 10_000_000, 500)
_KEPT = {"retention.ms": "-1"}


class Broker(MemoryBroker):
    """Attributes:
    omitted: the topics in which the next transaction that ends gets no marker.
    """

    omitted = ()

    def _finish(self, owner, outcome):
        omitted = self.omitted if owner.transaction else ()
        for topic in omitted:
            self.lead(topic, 0, led=False)
        super()._finish(owner, outcome)
        for topic in omitted:
            self.lead(topic, 0, led=True)
            self.omitted = ()

    def configure(self, topic, **facts):
        self._topics[topic].facts = replace(self._topics[topic].facts, **facts)

    def log(self, topic):
        return self._topics[topic].partitions[0].log


class Tails(MemoryTails):
    """Attributes:
    offsets_read: the sum of all ranges.
    stale: the offsets that a deposed leader reports once, by partition.
    fixed: the offsets that are always reported, by partition.
    """

    def __init__(self, broker):
        super().__init__(broker)
        self.offsets_read, self.stale, self.fixed = 0, {}, {}

    def ends(self, places):
        ends = super().ends(places).items()
        return {tp: self.stale.pop(tp, self.fixed.get(tp, end)) for tp, end in ends}

    def read(self, spans, **options):
        self.offsets_read += sum(end - start for start, end in spans.values())
        return super().read(spans, **options)


class Publisher(MemoryPublisher):
    opened_bytes = None

    def open(self, batch_bytes):
        self.opened_bytes = batch_bytes
        return super().open(batch_bytes)


class OneShard:
    """Publishes numbered events. With `old`, its cursors have format 3."""

    def __init__(self, *, old=False, limits=_LIMITS, compacted=()):
        self._compacted = compacted
        self.broker, self.old, self.source = Broker(), old, SOURCE
        for topic in (CURSORS, PARKED, HEADS, RED, BLUE):
            self.broker.create_topic(topic, 1, _KEPT)
        self.tails = Tails(self.broker)
        self.publisher = Publisher(self.broker, "shard", CURSORS, 0, b"shard")
        self._limits, self._numbers = limits, count(1)
        facts = [self.broker.topics()[name].facts for name in (RED, BLUE, HEADS)]
        topics = tuple(TopicIdentity(one.name, one.topic_id, 1) for one in facts)
        self.cursor = replace(a_cursor(0), shard=0, shards=1, topics=topics)
        self.restart()
        self.publish()

    def new_process(self):
        clock = count(0, 100)
        runtime = SimpleNamespace(
            clock_ms=clock.__next__, wall_ms=lambda: NOW_MS, pause=lambda _: None
        )
        scope = ShardScope(Shard(0, 1), self.source, CURSORS, PARKED, "dlq", HEADS, self._limits)
        scope = replace(scope, compacted=self._compacted)
        store, facts = (
            MemoryCursorStore(self.broker, CURSORS, 0),
            MemoryTopics(self.broker, 1).facts,
        )
        self.recovery = TransactionRecovery(
            self.publisher, store, self.tails, facts, scope, runtime
        )

    def attempt(self, **options):
        assert self.recovery.open(BATCH_BYTES) is None
        return self.recovery.recover(**options)

    def restart(self, **options):
        """Recover in a new process, and return the number of rows that the cursor covers."""
        self.new_process()
        for _ in range(5):
            if not isinstance(found := self.attempt(**options), Failed):
                self.cursor = found.cursor or self.cursor
                return self.cursor.rows
            assert found.verdict is Verdict.NEW_PRODUCER
        raise found.error

    def events(self, topic, number=1, **fields):
        """Return records whose values count the events from 1."""
        return [self._event(topic, next(self._numbers))._replace(**fields) for _ in range(number)]

    def publish(self, *parts, omitted=(), commits=True):
        """Write a transaction. Each part is a list of records, or a function to call in between."""
        writer, begun, rows = self.recovery.writer, set(), self.cursor.rows
        begins = transaction_header(writer.transaction)
        assert writer.begin() is None
        for part in parts:
            if callable(part):
                part()
                continue
            rows += len(part)
            if self.old:
                marked = [with_transaction_header(record, begins, begun) for record in part]
                assert self.publisher.send(marked) is None
            else:
                assert writer.send(part) is None
        self.broker.omitted = omitted
        if not commits:
            return self.publisher.close()
        self.cursor = replace(self.cursor, rows=rows)
        if self.old:
            writer.transaction = writer.transaction.next
            assert self.publisher.commit(encode_cursor(self.cursor), [begins]) is None
        else:
            assert writer.commit(self.cursor) is None
        return None

    def seen(self, topic):
        """Return the numbers of the shard's events that a ``read_committed`` consumer receives."""
        records = self.broker.committed(topic, 0)
        return [int(record.value) for record in records if record.value.isdigit()]

    def foreign(self, topic, number=1, headers=()):
        for _ in range(number):
            self.broker.append(OutboundRecord(topic, 0, b"other", b"{}", 1, list(headers)))

    def copy(self, topic, index):
        """Append a record again as another service, with its key and headers."""
        self.broker.append(self._copy_of(topic, index))

    def aborted_copy(self, topic, index):
        session = self.broker.init("other")
        self.broker.begin(session)
        self.broker.produce(session, self._copy_of(topic, index))
        self.broker.abort(session)

    def foreign_transaction(self, topic, headers=(), name="other"):
        """Open another producer's transaction with one record, and return its session."""
        session = self.broker.init(name)
        self.broker.begin(session)
        self.broker.produce(session, OutboundRecord(topic, 0, b"other", b"{}", 1, list(headers)))
        return session

    def _copy_of(self, topic, index):
        one = self.broker.written(topic, 0)[index]
        return OutboundRecord(topic, 0, one.key, b"copy", 1, list(one.headers))

    def _event(self, topic, number):
        headers = [("ce_id", f"a/{number}"), ("ce_source", self.source)]
        return OutboundRecord(topic, 0, b"a", b"%d" % number, NOW_MS, headers)
