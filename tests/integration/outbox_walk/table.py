"""The variants of a walk's outbox table, and the configuration that reads it."""

import random
from dataclasses import dataclass
from enum import StrEnum, auto
from typing import Self

from tests.compaction.cleaner import EAGER
from tests.hostile.consumer import TopicReader
from tests.integration.outbox_stage import OutboxStage

KEYS = ("a", "b", "d")  # of both shards
PARTITIONS = 4


class Ids(StrEnum):
    RISING = auto()
    RANDOM = auto()


class Times(StrEnum):
    EXACT = auto()
    TIED = auto()  # whole seconds
    TRANSACTION_START = auto()
    NONE = auto()


@dataclass(frozen=True)
class Variant:
    """Everything that stays the same during a walk. Only the first of two topics is compacted."""

    database: str
    reads_log: bool
    ids: Ids
    times: Times
    is_compacted: bool
    had_poller: bool

    @classmethod
    def of(cls, seed: int) -> Self:
        """Return a seed's variant. Any four seeds in a row have both databases and orderings."""
        rng = random.Random(f"variant {seed}")
        return cls(
            database=("postgresql", "mariadb")[seed % 2],
            reads_log=seed % 4 < 2,
            ids=rng.choice(list(Ids)),
            times=rng.choice(list(Times)),
            is_compacted=rng.random() < 0.6,
            had_poller=rng.random() < 0.5,
        )

    def __str__(self) -> str:
        source = "log" if self.reads_log else "trigger"
        policy = "compacted" if self.is_compacted else "plain"
        return f"{self.database}-{source}-{self.ids}_ids-{self.times}_times-{policy}"


class WalkedOutbox(OutboxStage):
    """The table `outbox`, with two shards and a clean-up.

    The column `n` holds an event's number in the ledger. It is published as a header, because a
    tombstone has no payload to be recognised by.
    """

    def __init__(self, folder, url, servers, app, variant: Variant) -> None:
        super().__init__(folder, url, servers, app)
        self.folder = folder
        self.variant = variant
        self.topics = [f"{app}-to-orders", f"{app}-to-billing"]
        self.compacted = self.topics[:1] if variant.is_compacted else []
        self.reader = TopicReader(servers, f"{app}-to-")
        self.included = self.topics
        self.payload_column = "body"
        self.has_extra_column = False
        self.batch_size = 100

    def create(self) -> None:
        serial = "bigserial" if self.is_postgres else "SERIAL"
        uuid = "uuid" if self.is_postgres else "char(36)"
        id_type = serial if self.variant.ids is Ids.RISING else uuid
        digits = 0 if self.variant.times is Times.TIED else 6
        time_type = f"timestamptz({digits})" if self.is_postgres else f"datetime({digits})"
        created_at = "" if self.variant.times is Times.NONE else f"created_at {time_type} NOT NULL,"
        self.sql(
            f"CREATE TABLE outbox (id {id_type} PRIMARY KEY, n int NOT NULL, topic varchar(200), "
            f"message_key varchar(100), body text, {created_at} sent_at {time_type}, tries int)",
            "CREATE TABLE entities (name varchar(100) PRIMARY KEY, version int)",
            "CREATE TABLE elsewhere (n int)",
        )
        for key in KEYS:
            self.sql("INSERT INTO entities VALUES (:key, 0)", key=key)
        self.reconfigure()

    def reconfigure(self) -> None:
        """Write the configuration from the attributes."""
        variant = self.variant
        columns = {
            "id" if variant.ids is Ids.RISING else "event_id": "id",
            "persistence_id": "message_key",
            "tags_column": "topic",
            "payload": self.payload_column,
            "headers": ["n"],
        }
        if variant.times is not Times.NONE:
            columns["timestamp"] = "created_at"
        if variant.had_poller:
            columns["sent"] = "sent_at"
        sections = {"relay": {"batch_max_records": self.batch_size, "shards": 2}}
        if self.compacted:
            sections["topics"] = {"compacted": self.compacted, "config": EAGER}
        self.configure(
            sections,
            partitions=PARTITIONS,
            layout="custom",
            table="outbox",
            ordering=self.log_ordering if variant.reads_log else "auto",
            columns=columns,
            topics={
                "name": "{app}.{tag}",
                "map": {topic: topic for topic in self.topics},
                "exclude": [topic for topic in self.topics if topic not in self.included],
            },
            delete_after_ms=0,
        )

    def numbers_in_table(self) -> set[int]:
        return {number for (number,) in self.sql("SELECT n FROM outbox")}
