"""The table layouts of third-party journals, by their names in the configuration."""

from collections.abc import Mapping
from typing import Final

from bridge.layouts.actor_ts import ACTOR_TS
from bridge.layouts.akka import AKKA_CASSANDRA, AKKA_JDBC, AKKA_R2DBC, PEKKO_JDBC
from bridge.layouts.bridge import BRIDGE
from bridge.layouts.debezium import DEBEZIUM_OUTBOX
from bridge.layouts.eventsourcing import EVENTSOURCING
from bridge.layouts.marten import MARTEN
from bridge.layouts.message_db import MESSAGE_DB
from bridge.layouts.model import (
    FixedTags,
    Layout,
    TagColumn,
    TagFormat,
    Tags,
    TagTable,
    TimeFormat,
)

__all__ = [
    "BRIDGE",
    "THIRD_PARTY_LAYOUTS",
    "FixedTags",
    "Layout",
    "TagColumn",
    "TagFormat",
    "TagTable",
    "Tags",
    "TimeFormat",
]

THIRD_PARTY_LAYOUTS: Final[Mapping[str, Layout]] = {
    "actor-ts": ACTOR_TS,
    "akka-cassandra": AKKA_CASSANDRA,
    "akka-jdbc": AKKA_JDBC,
    "akka-r2dbc": AKKA_R2DBC,
    "debezium-outbox": DEBEZIUM_OUTBOX,
    "eventsourcing": EVENTSOURCING,
    "marten": MARTEN,
    "message-db": MESSAGE_DB,
    "pekko-cassandra": AKKA_CASSANDRA,
    "pekko-jdbc": PEKKO_JDBC,
    "pekko-r2dbc": AKKA_R2DBC,
}
"""Every built-in layout except `bridge`."""
