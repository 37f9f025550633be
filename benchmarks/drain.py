"""Backlog drain rate of the relay, and of a bare producer.

Each drain is a process of its own (``python -m benchmarks.drain``), so that its memory is its own.
"""

import json
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from benchmarks.setting import JOURNAL, TAG, Setting
from bridge.config import Config, load_config
from bridge.core.model.rows import JournalRow
from bridge.envelope.records import OutboundRecord, RowEncoder
from bridge.kafka.factory import kafka_settings, kafka_topics, topic_names
from bridge.logs import configure_logging
from bridge.relay.factory import assemble_relay
from bridge.relay.process.gc_tuning import tune_gc
from bridge.relay.shard_factory import BATCH_BYTES

__all__ = ["Measured", "measure_bare", "measure_relay", "peak_mb"]

_TRANSACTION = 5_000


@dataclass(frozen=True)
class Measured:
    """One drain.

    Attributes:
        rate: rows per second, from connecting to the last commit.
        peak_mb: largest resident size of the process.
    """

    rate: float
    peak_mb: float


def measure_relay(setting: Setting, rows: int, config: Path | None = None) -> Measured:
    """Drain the journal through the relay.

    Args:
        config: a configuration whose app has published nothing yet; None creates one.
    """
    return _in_child("relay", config or setting.write_config(), rows)


def measure_bare(setting: Setting, rows: int) -> Measured:
    """Produce as many prebuilt records of the same shape, in transactions of the same size."""
    return _in_child("bare", setting.write_config(), rows)


def _in_child(work: str, config: Path, rows: int) -> Measured:
    command = [sys.executable, "-m", "benchmarks.drain", work, str(config), str(rows)]
    done = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True)
    found = json.loads(done.stdout)
    return Measured(rows / found["seconds"], found["peak_mb"])


def _relay(config: Config, _rows: int) -> float:
    driver = assemble_relay(config, JOURNAL, until_caught_up=True)
    tune_gc()
    began = time.perf_counter()
    driver.run()
    return time.perf_counter() - began


def _bare(config: Config, rows: int) -> float:
    records = _records(config)
    settings = kafka_settings(config).producer(f"{config.app}-bare", BATCH_BYTES)
    began = time.perf_counter()
    producer = Producer(settings)
    producer.init_transactions()
    for _ in range(-(-rows // _TRANSACTION)):
        producer.begin_transaction()
        for record in records:
            _produce(producer, record)
        producer.flush()
        producer.commit_transaction()
    return time.perf_counter() - began


def _produce(producer: Producer, record: OutboundRecord) -> None:
    topic, partition, key, value, timestamp_ms, headers = record
    made: Any = headers
    while True:
        try:
            producer.produce(topic, value, key, partition, timestamp=timestamp_ms, headers=made)
            return
        except BufferError:
            producer.poll(0.05)


def _records(config: Config) -> list[OutboundRecord]:
    """Build one transaction's records, like those of the journal that `Setting.fill` creates."""
    names = topic_names(config, JOURNAL)
    topic = names.of_tag(TAG)
    facts = kafka_topics(config).ensure([topic or TAG])
    payload = json.dumps({"order": 250_000, "customer": "0" * 32, "note": "x" * 120}).encode()
    rows = [
        JournalRow(
            f"order-{n}", n, payload, (TAG,), 1_700_000_000_000 + n, "OrderPlaced",
            "application/json", (), (n,),
        )
        for n in range(1, _TRANSACTION + 1)
    ]  # fmt: skip
    encoded = RowEncoder(names, f"/{config.app}/{JOURNAL}").encode(rows, facts, 1_800_000_000_000)
    return [record for row in encoded for record in row.records]


def _main() -> None:
    work, path, rows = sys.argv[1:]
    configure_logging("warning")
    config = load_config(Path(path), {})
    seconds = {"relay": _relay, "bare": _bare}[work](config, int(rows))
    print(json.dumps({"seconds": seconds, "peak_mb": peak_mb()}))


def peak_mb(pid: int | str = "self") -> float:
    """Return the peak resident size; `getrusage` would include the parent before the fork."""
    status = Path(f"/proc/{pid}/status").read_text()
    line = next(line for line in status.splitlines() if line.startswith("VmHWM:"))
    return int(line.split()[1]) / 1024


if __name__ == "__main__":
    _main()
