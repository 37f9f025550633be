"""An application's outbox table without sequence numbers, and a relay's configuration for it."""

import json
import uuid
from contextlib import closing
from pathlib import Path

from sqlalchemy import NullPool, create_engine, make_url, text

from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge, write_config

DEBEZIUM_TABLE = (
    "CREATE TABLE {name} (id uuid PRIMARY KEY, aggregatetype varchar(255) NOT NULL, "
    "aggregateid varchar(255), type varchar(255) NOT NULL, payload {json})"
)
_DRIVERS = {
    "postgresql": "postgresql+psycopg",
    "mysql": "mysql+pymysql",
    "mariadb": "mysql+pymysql",
}


class OutboxStage:
    """Runs SQL as the application, and commands as the operator."""

    def __init__(self, folder: Path, url: str, servers: str, app: str) -> None:
        self.url, self.servers, self.app = url, servers, app
        parsed = make_url(url)
        self.is_postgres = parsed.get_backend_name() == "postgresql"
        self.log_ordering = "wal" if self.is_postgres else "binlog"
        driver = _DRIVERS.get(parsed.get_backend_name(), parsed.drivername)
        self.engine = create_engine(parsed.set(drivername=driver), poolclass=NullPool)
        self.bridge = Bridge(folder / "bridge.yaml", folder / "relay.log")
        self.reader = TopicReader(servers, f"{app}.")

    def configure(self, more=None, *, partitions=1, **journal) -> None:
        """Write the configuration; by default Debezium's table is read from the log."""
        defaults = {"url": self.url, "layout": "debezium-outbox", "ordering": self.log_ordering}
        write_config(
            self.bridge.config,
            app=self.app,
            bootstrap_servers=self.servers,
            journal=defaults | journal,
            partitions=partitions,
            more=more,
        )

    def sql(self, *statements: str, **params) -> list:
        """Run statements in one transaction; return the rows of the last."""
        with closing(self.engine.connect()) as connection, connection.begin():
            for statement in statements:
                result = connection.execute(text(statement), params)
            return list(result) if result.returns_rows else []

    def create_outbox(self, name: str = "outbox") -> None:
        table = DEBEZIUM_TABLE.format(name=name, json="jsonb" if self.is_postgres else "json")
        self.sql(table if self.is_postgres else table.replace("uuid", "char(36)"))

    def write(self, key, *values, table="outbox", delete=False) -> None:
        """Commit one event of an order for each value, which becomes the payload's ``n``."""
        insert = f"INSERT INTO {table} VALUES (:id, 'order', :key, 'Changed', :payload)"
        with closing(self.engine.connect()) as connection, connection.begin():
            for value in values:
                row = {"id": self.new_id(), "key": key, "payload": json.dumps({"n": value})}
                connection.execute(text(insert), row)
                if delete:
                    connection.execute(text(f"DELETE FROM {table} WHERE id = :id"), row)

    def new_id(self) -> str:
        return str(uuid.uuid4())

    def drain(self) -> None:
        self.bridge.run("relay", "--until-caught-up", timeout_s=120)

    def records(self) -> list:
        return list(self.reader.read())

    def values(self) -> dict:
        """Return each key's ``n`` in order; assert that numbers rise, and none is late."""
        found, last = {}, {}
        for record in self.records():
            headers = dict(record.headers)
            assert "bridge_late" not in headers
            assert int(headers["ce_sequence"]) > last.get((record.topic, record.key), 0)
            last[record.topic, record.key] = int(headers["ce_sequence"])
            found.setdefault(record.key.decode(), []).append(json.loads(record.value)["n"])
        return found

    def verified(self) -> dict:
        """Return the counts of `bridge verify` that are not 0, and how many were compared."""
        report = self.bridge.end_of_call("verify", "--json").json
        counts = {kind: report[kind] for kind in report["examples"]}
        return counts | {"compared": report["coverage"]["compared"]}
