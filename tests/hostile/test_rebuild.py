"""The read model equals a fold of the journal after a rebuild from it, while writers write.

The topics have lost their start. Three workers, the relay and the command itself are killed.
"""

import random
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from sqlalchemy import Engine, select

from bridge.writer import Event, append
from tests.hostile.relays import Bridge, Relay, write_config
from tests.hostile.shared_totals import DATABASE, TARGET, Base, Tally, fold
from tests.projections.stores.databases import run_sql, sync_engine, url_of
from tests.services import KafkaBroker
from tests.waiting import wait_until

_LIMIT_S = 180
_REBUILD = ("projection", "reset", TARGET, "--from-journal", "--yes")
_JOURNAL = "SELECT persistence_id, payload FROM bridge_events ORDER BY persistence_id, sequence_nr"
_LEFT = "SELECT -next_offset FROM bridge_projection_offsets WHERE topic = 'journal:orders'"


def _write(engine: Engine, writer: int, stop: threading.Event) -> None:
    """Append until stopped. Some transactions stay open for a while, and some roll back."""
    rng = random.Random()
    with engine.connect() as connection:
        while not stop.wait(0.1):
            events = [Event(type="T", payload=rng.randbytes(8), tags=["orders"]) for _ in range(2)]
            append(connection, f"w{writer}-{rng.randrange(40)}", events, expected_sequence_nr=None)
            stop.wait(rng.choice([0] * 9 + [0.8]))
            (connection.rollback if rng.random() < 0.1 else connection.commit)()


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("database", ["postgres", "mariadb"])
def test_the_read_model_is_the_fold_of_the_journal_after_a_rebuild(
    database: str,
    kafka: KafkaBroker,
    app: str,
    tmp_path: Path,
    request: pytest.FixtureRequest,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    url, bridge = url_of(request, database), Bridge(tmp_path / "bridge.yaml", tmp_path / "log")
    write_config(
        bridge.config,
        app=app,
        bootstrap_servers=kafka.bootstrap_servers,
        journal={"url": url, "layout": "bridge"},
        partitions=6,
        more={"relay": {"shards": 2}},
    )
    bridge.call("init")
    monkeypatch.setenv(DATABASE, url)
    engine, stop = sync_engine(url), threading.Event()
    Base.metadata.create_all(engine)
    with engine.begin() as connection:
        for entity in range(100):
            events = [Event(type="T", payload=b"%d" % n, tags=["orders"]) for n in range(10)]
            append(connection, f"old-{entity}", events, expected_sequence_nr=0)

    def tallies() -> dict[str, tuple[int, str]]:
        with engine.connect() as connection:
            return {name: (n, digest) for name, n, digest in connection.execute(select(Tally))}

    def applied() -> int:
        return sum(count for count, digest in tallies().values() if digest)

    with ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor())
        stack.callback(stop.set)
        writers = [pool.submit(_write, engine, number, stop) for number in range(3)]
        commands = [("project", TARGET)] * 3 + [("relay",)]
        processes = [stack.enter_context(Relay(bridge, *command)) for command in commands]

        def wait_for(condition: Callable[[], object], what: str) -> None:
            def holds() -> bool:
                for process in processes:
                    process.check_alive()
                return bool(condition())

            wait_until(holds, _LIMIT_S, what)

        def kill(index: int) -> None:
            processes[index].kill()
            processes[index] = stack.enter_context(Relay(bridge, *commands[index]))

        wait_for(lambda: applied() >= 1_000, "the workers have applied the old events")
        offsets = run_sql(url, "SELECT * FROM bridge_projection_offsets")
        passed = [TopicPartition(f"{app}.orders", o.partition, o.next_offset) for o in offsets]
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
        assert sum(one.result(20).low_watermark for one in admin.delete_records(passed).values())

        with Relay(bridge, *_REBUILD) as first:
            wait_for(lambda: run_sql(url, _LEFT) and applied() > 50, "the rebuild is under way")
            first.kill()
        kill(0)
        wait_for(lambda: "projection-rebuilding" in bridge.log.read_text(), "workers say why")
        with Relay(bridge, *_REBUILD) as second:
            kill(3)
            kill(1)
            assert second.wait(_LIMIT_S) == 0, bridge.log.read_text()[-4_000:]
        rebuilt = applied()
        wait_for(lambda: applied() > rebuilt + 20, "the workers go on")
        kill(2)
        stop.set()
        for writer in writers:
            writer.result()
        journal = [(entity, bytes(payload)) for entity, payload in run_sql(url, _JOURNAL)]
        wait_for(lambda: applied() >= len(journal), "all events are applied")
        bridge.run("project", TARGET, "--until-caught-up", timeout_s=_LIMIT_S)
        assert tallies() == fold(journal)
    print(f"{database}: {len(journal)} events, {rebuilt} of them from the journal")
