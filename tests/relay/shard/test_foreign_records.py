"""Transaction recovery in partitions that hold other programs' records."""

from bridge.core.model.sharding import Shard
from bridge.core.relay.missing_markers import TransactionId
from bridge.envelope.records import OutboundRecord
from bridge.envelope.transactions import transaction_header
from bridge.kafka.produce.open_transactions import LogEnd, WrittenRecord
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard.transaction_recovery import TransactionRecovery

_END = 10_000
_FIRST = TransactionId(5, 1)


class Tails:
    """One partition, whose first record begins a transaction."""

    def __init__(self, headers):
        self.headers = headers
        self.lowest = _END

    def read(self, spans, *, committed):
        [(tp, (start, end))] = spans.items()
        self.lowest = min(self.lowest, start)
        begins = [transaction_header(_FIRST)]
        records = (
            WrittenRecord(n, OutboundRecord(*tp, b"", b"", 0, self.headers if n else begins))
            for n in range(start, end)
        )
        return {tp: list(records) if committed else []}


def _seen(topic, tails):
    internal = ("app--j--cursors", 0), ("app--j--parked", 0)
    recovery = TransactionRecovery(None, None, tails, internal, Shard(0, 1), ThreadRuntime())
    return recovery._transactions_seen({(topic, 0): LogEnd(0, _END, _END)})


def test_a_connectors_history_is_not_read_into_memory():
    tails = Tails([("id", "7")])
    assert _seen("orders", tails) == set()
    assert _END - tails.lowest < 1_000


def test_a_long_transaction_of_the_relay_is_read_to_its_start():
    assert _seen("orders", Tails([("ce_tags", "[]")])) == {_FIRST}
    assert _seen("app--j--heads", Tails([])) == {_FIRST}
