"""``python -m benchmarks.compacted``: a first start over compacted entities, and over whole ones.

Both journals of actor-ts on MongoDB hold two events of each entity. In one of them, ten earlier
events were deleted before `bridge init`. A round times `init` and `relay --until-caught-up`.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from benchmarks.setting import TAG, Setting
from tests.hostile.store_writers import now_ms
from tests.journals.mongodb.subject import ActorTsSubject
from tests.services import resolve_kafka
from tests.services.mongodb import MongodbServer, local_mongodb

__all__: list[str] = []

_DELETED = 10
_DAY_MS = 86_400_000


def main() -> None:
    """Measure on both kinds of server, and print a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.compacted", description=__doc__)
    parser.add_argument("--entities", type=int, default=15_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    print("| MongoDB | whole, s | compacted, s | ratio |", "|---|---|---|---|", sep="\n")
    with tempfile.TemporaryDirectory() as folder, resolve_kafka().start() as kafka:
        for name, replicas in (("stand-alone", 0), ("replica set", 1)):
            with local_mongodb(replicas) as server:
                whole, compacted = (
                    Setting(
                        Path(folder),
                        _journal(server, options.entities, to),
                        kafka.bootstrap_servers,
                    )
                    for to in (0, _DELETED)
                )
                _first_start_s(whole)  # warms the servers up
                rounds = [
                    (_first_start_s(whole), _first_start_s(compacted))
                    for _ in range(options.rounds)
                ]
            seconds = " | ".join(f"{median(side):.1f}" for side in zip(*rounds, strict=True))
            ratios = [compacted_s / whole_s for whole_s, compacted_s in rounds]
            spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
            print(f"| {name} | {seconds} | {median(ratios):.2f} ({spread}) |", flush=True)


def _journal(server: MongodbServer, entities: int, deleted_to: int) -> str:
    """Create and fill a journal; return its URL."""
    subject = ActorTsSubject(server, server.new_url())
    pids, began_ms = [f"order-{number}" for number in range(entities)], now_ms() - _DAY_MS
    subject.database["events"].insert_many(
        subject.document((pid, deleted_to + kept, b"{}", (TAG,), began_ms + count))
        for count, pid in enumerate(pids)
        for kept in (1, 2)
    )
    if deleted_to:
        subject.database["events_meta"].insert_many(
            {"_id": pid, "deletedTo": deleted_to} for pid in pids
        )
    return subject.url


def _first_start_s(setting: Setting) -> float:
    """Install and relay under a new app; fail if the relay logs an error."""
    config = setting.write_config({"url": setting.url, "layout": "actor-ts"})
    began = time.perf_counter()
    for command in (["init"], ["relay", "--until-caught-up"]):
        arguments = [sys.executable, "-m", "bridge", "--config", str(config), *command]
        done = subprocess.run(arguments, check=True, capture_output=True, text=True)
        if '"level": "error"' in done.stderr:
            raise RuntimeError(done.stderr)
    return time.perf_counter() - began


if __name__ == "__main__":
    main()
