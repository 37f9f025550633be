"""Record the journal and the topics that `test_recorded_state.py` resumes from.

``python -m tests.upgrade.record_state COMMIT FORMAT`` runs a release on a temporary broker, and
writes ``format_FORMAT.sql`` and ``format_FORMAT.json``.
"""

import json
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from bridge.config import load_config
from bridge.kafka.factory import kafka_topics
from tests.hostile.consumer import TopicReader
from tests.hostile.relays import write_config
from tests.services import resolve_kafka

_HERE = Path(__file__).parent
_EVENTS = (
    "CREATE TABLE events (persistence_id TEXT NOT NULL, sequence_nr INTEGER NOT NULL, "
    "payload TEXT, tags TEXT, timestamp INTEGER NOT NULL, "
    "PRIMARY KEY (persistence_id, sequence_nr))"
)
_INSERT = "INSERT INTO events VALUES (?, ?, ?, 'red', 1700000000000)"


def _run_release(folder, config, db):
    """Leave the state that the test describes, and return the journal as SQL."""

    def bridge(*arguments):
        command = [sys.executable, "-m", "bridge", "-c", config, *arguments]
        subprocess.run(command, cwd=folder, check=True)

    db.execute("PRAGMA journal_mode = wal")
    db.execute(_EVENTS)
    db.execute(_INSERT, ("a", 1, "{}"))
    bridge("init")
    db.executemany(_INSERT, [("a", 2, "{}"), ("parked", 1, None), ("parked", 2, "{}")])
    bridge("relay", "--until-caught-up")
    db.executemany(_INSERT, [("a", 3, "{}"), ("parked", 3, "{}"), ("b", 1, "{}")])
    return "\n".join(db.iterdump()) + "\n"


def _topics(config, servers, app):
    records = {}
    for record in TopicReader(servers, app).read():
        headers = {name: value.decode() for name, value in record.headers}
        value = None if record.value is None else record.value.hex()
        entry = {"key": record.key.decode(), "value": value, "headers": headers}
        records.setdefault(record.topic, []).append(entry)
    identities = kafka_topics(load_config(config, {})).identities(list(records))
    return {
        name: {"id": identities[name].topic_id, "records": records[name]}
        for name in sorted(records)
    }


def _record(commit, version):
    app = f"format{version}-app0"
    command = ["git", "archive", commit, "bridge", "schemas"]
    archive = subprocess.run(command, cwd=_HERE.parents[1], capture_output=True, check=True)
    with TemporaryDirectory() as folder, resolve_kafka(disposable=True).start() as broker:
        subprocess.run(["tar", "-x"], input=archive.stdout, cwd=folder, check=True)
        config, file = Path(folder, "bridge.yaml"), Path(folder, "journal.db")
        journal = {"url": f"sqlite:///{file}", "layout": "actor-ts"}
        servers = broker.bootstrap_servers
        write_config(config, app=app, bootstrap_servers=servers, journal=journal, partitions=1)
        with closing(sqlite3.connect(file, isolation_level=None)) as db:
            (_HERE / f"format_{version}.sql").write_text(_run_release(folder, config, db))
        topics = json.dumps(_topics(config, servers, app), indent=1)
        (_HERE / f"format_{version}.json").write_text(topics + "\n")


if __name__ == "__main__":
    _record(*sys.argv[1:])
