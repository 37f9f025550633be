"""``python -m benchmarks.stores``: how fast non-SQL stores are read and relayed.

Reader and relay catch up with a journal, a backlog is written, and each drains it. With late rows,
the last event of each entity, a tenth of all, has a timestamp that both have already passed.
"""

import argparse
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from benchmarks.drain import measure_relay
from benchmarks.setting import JOURNAL, TAG, Setting
from bridge.config import load_config
from bridge.journals.ports.journal import PageLimits
from bridge.journals.registry import open_journal
from bridge.logs import configure_logging
from tests.hostile.store_writers import now_ms
from tests.hostile.stores import STORES, Store
from tests.journals.heads import KeptHeads
from tests.services import resolve_kafka

__all__: list[str] = []

_EVENTS_OF_ENTITY = 10
_PAYLOAD = b'{"note":"%s"}' % (b"x" * 200)
_SLOW_SHARE = 40
_UNPACED = {
    "eventual_consistency_delay_ms": 100,
    "backtrack_period_ms": 1_000,
    "reconcile_period_ms": 1_000,
    "sweep_percent": 100,
}


def main() -> None:
    """Measure each store, and print a line for it."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.stores", description=__doc__)
    parser.add_argument("--rows", type=int, default=20_000, help="backlog; less on emulators")
    parser.add_argument("--store", action="append", choices=list(STORES), help="only these")
    options = parser.parse_args()
    configure_logging("error")
    heads = ("rows", "read/s", "relayed/s", "relay:read", "late:read", "late:relay")
    print(f"{'':28}" + "".join(f"{head:>12}" for head in heads))
    with tempfile.TemporaryDirectory() as folder, resolve_kafka().start() as kafka:
        for name in options.store or STORES:
            with STORES[name]() as store:
                setting = Setting(Path(folder), store.url, kafka.bootstrap_servers)
                rows = options.rows // (_SLOW_SHARE if store.slow else 1)
                print(f"{name:28}{_compared(store, setting, rows)}", flush=True)


def _compared(store: Store, setting: Setting, rows: int) -> str:
    entities = rows // _EVENTS_OF_ENTITY
    with closing(_Backlogs(store, setting)) as backlogs:
        backlogs.drain("warm", max(1, entities // 10), late=False)
        read, relayed = backlogs.drain("prompt", entities, late=False)
        late_read, late_relayed = backlogs.drain("late", entities, late=True)
    ratios = (relayed / read, late_read / read, late_relayed / relayed)
    return f"{rows:>12,}{read:>12,.0f}{relayed:>12,.0f}" + "".join(f"{r:>12.2f}" for r in ratios)


class _Backlogs:
    """One journal with a reader that only reads, and a relay."""

    def __init__(self, store: Store, setting: Setting) -> None:
        self._store = store
        self._setting = setting
        self._config = setting.write_config(store.journal(_UNPACED))
        self._heads = KeptHeads()
        reading = load_config(setting.write_config(store.journal(_UNPACED)), {})
        self._reader = open_journal(reading, JOURNAL, PageLimits(5_000, 2**23), heads=self._heads)
        self._position = self._reader.attach(None).position

    def drain(self, name: str, entities: int, *, late: bool) -> tuple[float, float]:
        """Write a backlog; rows per second of the reader, and of the relay."""
        passed_ms = now_ms() - 3_600_000

        def write(entity: int) -> None:
            for number in range(1, _EVENTS_OF_ENTITY + 1):
                time_ms = passed_ms if late and number == _EVENTS_OF_ENTITY else now_ms()
                self._store.subject.write((f"{name}-{entity}", number, _PAYLOAD, (TAG,), time_ms))

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(write, range(entities)))
        rows = entities * _EVENTS_OF_ENTITY
        relayed = measure_relay(self._setting, rows, self._config)
        return rows / self._read(rows), relayed.rate

    def close(self) -> None:
        self._reader.close()

    def _read(self, rows: int) -> float:
        began = time.perf_counter()
        while rows > 0:
            page = self._reader.read(self._position, settle=False)
            self._heads.commit(page.rows)
            self._position, rows = page.end, rows - len(page.rows)
        return time.perf_counter() - began


if __name__ == "__main__":
    main()
