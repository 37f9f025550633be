"""Servers and a journal for the measurements."""

import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import psycopg
from ruamel.yaml import YAML

from bridge.config import load_config
from bridge.journals.registry import open_installer
from tests.services import resolve_kafka, resolve_postgres

__all__ = ["JOURNAL", "TAG", "Setting", "open_setting"]

JOURNAL = "orders"
TAG = "orders"

_FILL = """
INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, tags, timestamp_ms,
                           metadata)
SELECT 'order-' || n %% %(entities)s, n / %(entities)s + 1, 'OrderPlaced',
       convert_to(json_build_object('order', n, 'customer', md5(n::text), 'note', repeat('x', 120))
                  ::text, 'UTF8'),
       {rest}
FROM generate_series(0, %(last)s) AS n
"""
_UNIFORM = "ARRAY['orders'], 1700000000000 + n / 1000, '{}'::jsonb"
_VARIED = """CASE n %% 2 WHEN 0 THEN ARRAY['orders'] ELSE ARRAY['orders', 'audit'] END,
1700000000000 + 7 * n,
jsonb_build_object('traceparent', '00-' || md5(n::text) || '-00f067aa0ba902b7-01')"""


@dataclass(frozen=True)
class Setting:
    """A journal, in PostgreSQL if it is to be filled, and a broker.

    Attributes:
        folder: for configuration files.
    """

    folder: Path
    url: str
    bootstrap_servers: str

    def write_config(self, journal: Mapping[str, object] | None = None, **sections: object) -> Path:
        """A configuration file with an app of its own: nothing published yet.

        Args:
            journal: its section, unless it is the usual one.
            sections: further top-level sections.
        """
        path = self.folder / f"{uuid.uuid4().hex[:8]}.yaml"
        config = {
            "app": f"bench-{path.stem}",
            "kafka": {"bootstrap_servers": self.bootstrap_servers},
            "journals": {JOURNAL: journal or {"url": self.url, "layout": "bridge"}},
            **sections,
        }
        YAML(typ="safe").dump(config, path)
        return path

    def fill(self, rows: int, entities: int = 20_000, *, varied: bool = False) -> None:
        """Put exactly `rows` events of so many entities into the journal.

        Args:
            varied: each has its own time and a trace header, and every other one a second tag.
        """
        open_installer(load_config(self.write_config(), {}), JOURNAL).install(None)
        with psycopg.connect(self.url, autocommit=True) as conn:
            conn.execute("TRUNCATE bridge_events")
            fill = _FILL.format(rest=_VARIED if varied else _UNIFORM)
            conn.execute(fill, {"last": rows - 1, "entities": entities})
            conn.execute("VACUUM ANALYZE bridge_events")


@contextmanager
def open_setting(folder: Path) -> Iterator[Setting]:
    """Start PostgreSQL and Kafka for the length of the block."""
    with resolve_postgres().start() as postgres, resolve_kafka().start() as kafka:
        yield Setting(folder, postgres.create_database("bench"), kafka.bootstrap_servers)
