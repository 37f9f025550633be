"""The configuration as typed, frozen values. Every public key is a field here."""

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Final, Literal, Self
from urllib.parse import quote

from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    PrivateAttr,
    SecretStr,
    field_validator,
    model_validator,
)

from bridge.config import journal_rules
from bridge.config import topics as topic_rules
from bridge.config.columns import Columns, shape_of
from bridge.config.problems import KeyPath
from bridge.config.properties import property_problems
from bridge.config.secret_files import read_property_files
from bridge.config.section import refuse
from bridge.config.security import security_breaches
from bridge.config.values import (
    BatchBytes,
    BatchRecords,
    BootstrapServers,
    CheckIntervalMs,
    Durability,
    EventBytes,
    HoldRetryMs,
    Identifier,
    LogBytes,
    LookMs,
    Name,
    OneOrMany,
    Partitions,
    PartitionSize,
    Percent,
    PollIntervalMs,
    Port,
    ReplicationFactor,
    RetentionMs,
    SessionMs,
    Shards,
    SourceUri,
    StallMs,
    Standbys,
    TagCount,
    TopicCount,
    TransactionMs,
    TransactionPartitions,
)
from bridge.core.model.limits import EventLimits
from bridge.core.model.paging import PageLimits
from bridge.layouts import Layout
from bridge.redact import MASK, is_secret_name, redact

__all__ = ["Config", "Journal", "Kafka", "Relay", "Section", "Service", "Topics", "Watermark"]

_OWN_TABLE: Final = "bridge_events"

Install = Annotated[
    Literal["outbox", "columns"] | None, BeforeValidator(lambda key: None if key == "none" else key)
]
Texts = Annotated[tuple[str, ...], Field(strict=False), OneOrMany]


class Section(BaseModel):
    """A part of the configuration: unknown keys and loose types are refused, nothing changes."""

    model_config = ConfigDict(
        frozen=True, strict=True, extra="forbid", hide_input_in_errors=True, validate_default=True
    )

    @model_validator(mode="before")
    @classmethod
    def _empty_sections_are_absent(cls, data: object) -> object:
        """Treat ``relay:`` with nothing below it, which YAML reads as null, as not given."""
        if not isinstance(data, dict):
            return data
        may_be_empty = {
            name
            for name, field in cls.model_fields.items()
            if isinstance(field.default, Section) or field.default in ({}, ())
        }
        return {k: v for k, v in data.items() if v is not None or k not in may_be_empty}


class Kafka(Section):
    """How to reach the brokers.

    Attributes:
        bootstrap_servers: ``host:port``, several separated by commas.
        properties: further librdkafka properties, as text; none that safety rests on. Includes
            the values read from `property_files`.
        property_files: property → file that holds its value. Never show these values.
    """

    bootstrap_servers: BootstrapServers
    properties: Mapping[str, str] = {}
    property_files: Mapping[str, Annotated[Path, Field(strict=False)]] = {}

    @model_validator(mode="before")
    @classmethod
    def _read_property_files(cls, data: object) -> object:
        if not isinstance(data, dict):
            return data
        files, properties = data.get("property_files"), data.get("properties") or {}
        if not isinstance(files, Mapping) or not isinstance(properties, Mapping):
            return data
        values, breaches = read_property_files(files, properties)
        refuse(breaches)
        return data | {"properties": {**properties, **values}}

    @field_validator("properties")
    @classmethod
    def _properties_are_harmless(cls, properties: Mapping[str, str]) -> Mapping[str, str]:
        refuse(((name,), what) for name, what in property_problems(properties))
        return properties

    @property
    def shown_properties(self) -> Mapping[str, str]:
        """The properties for output: secrets and all values from files are masked."""
        return {
            name: MASK if is_secret_name(name) or name in self.property_files else redact(value)
            for name, value in self.properties.items()
        }

    @model_validator(mode="after")
    def _security_is_consistent(self) -> "Kafka":
        refuse(security_breaches(self.bootstrap_servers, self.properties))
        return self

    def __repr_args__(self) -> list[tuple[str | None, object]]:
        """Keep secrets out of every repr."""
        shown = self.shown_properties
        return [("bootstrap_servers", self.bootstrap_servers), ("properties", shown)]


class Watermark(Section):
    """How events are looked for in a store without an order.

    Attributes:
        eventual_consistency_delay_ms: age at which an event is taken to be visible to the relay.
        index_period_ms: pause between two looks at the index by time; None: as suits the store.
        backtrack_window_ms: how far back the index by time is looked through again.
        backtrack_period_ms: how often.
        reconcile_period_ms: how often all entities are compared with what is published.
        hole_timeout_ms: how long a number is missing before the events behind it are published.
        sweep_percent: how much of the time that comparison may read.
        partition_size: on Cassandra, how many events of an entity another framework puts
            into one partition.
    """

    eventual_consistency_delay_ms: LookMs = 1_000
    index_period_ms: LookMs | None = None
    backtrack_window_ms: LookMs = 60_000
    backtrack_period_ms: LookMs = 5_000
    reconcile_period_ms: LookMs = 60_000
    hole_timeout_ms: LookMs = 60_000
    sweep_percent: Percent = 20
    partition_size: PartitionSize = 500_000

    @model_validator(mode="after")
    def _nothing_falls_between_looks(self) -> "Watermark":
        delay = "eventual_consistency_delay_ms"
        limits = [
            ("backtrack_window_ms", "backtrack_period_ms", "it would leave gaps"),
            ("hole_timeout_ms", delay, "events would be given up that are still in time"),
        ]
        if self.reconcile_period_ms:  # 0 declares no bound: one sweep follows the other
            limits.append(("reconcile_period_ms", delay, "no event is published that soon"))
        refuse(
            ((key,), f"is less than {least}={getattr(self, least)}: {why}")
            for key, least, why in limits
            if getattr(self, key) < getattr(self, least)
        )
        return self


class TopicRouting(Section):
    """Which topics the tags of a journal go to.

    Attributes:
        name: template with ``{tag}``, possibly ``{app}`` and ``{journal}``.
        include: globs of the tags that are relayed.
        exclude: globs of the tags that are not; stronger than `include`.
        map: tag → topic name, stronger than `name`.
        all: topic that gets every row, or None.
    """

    name: str = "{app}.{tag}"
    include: Texts = ("*",)
    exclude: Texts = ()
    map: Mapping[str, str] = {}
    all: str | None = None

    @field_validator("name")
    @classmethod
    def _template_is_legal(cls, template: str) -> str:
        refuse(topic_rules.template_problems(template))
        return template

    @field_validator("map")
    @classmethod
    def _mapped_names_are_legal(cls, mapping: Mapping[str, str]) -> Mapping[str, str]:
        refuse(topic_rules.map_problems(mapping))
        return mapping

    @field_validator("all")
    @classmethod
    def _complete_topic_is_legal(cls, topic: str | None) -> str | None:
        if topic is not None:
            refuse(topic_rules.name_problems(topic))
        return topic

    @model_validator(mode="after")
    def _complete_topic_is_its_own(self) -> Self:
        if self.all is not None and self.all in self.map.values():
            refuse([(("all",), topic_rules.ALL_IS_MAPPED)])
        return self


class Topics(TopicRouting):
    """Which topics there are and how they are created.

    Attributes:
        partitions: number of partitions of a topic that is created.
        replication_factor: of a topic that is created; -1 is the broker's default.
        max_topics: how many tag topics the relay may create.
    """

    partitions: Partitions = 6
    replication_factor: ReplicationFactor = -1
    max_topics: TopicCount = 500


class Journal(Section):
    """One journal to relay.

    Attributes:
        url: address of the database; absent when `url_file` is given. Use `read_url`.
        url_file: file that holds the address.
        layout: shape of the tables.
        install: how ordering is added to somebody else's table; None for our own layout, and where
            nothing is added (key ``none``).
        columns: names of columns that the layout does not know, or otherwise.
        ordering: strategy; ``auto`` takes the strongest the database offers.
        start: whether rows from before the first start are published.
        schema_name: key ``schema``; None means the server's default, ``public``.
        table: name of the journal's table.
        metadata_table, index_table: names of the tables that another framework keeps beside it in
            Cassandra or MongoDB; None: as the layout calls them.
        durability: when a row counts as durable.
        on_inversion: what to do when an entity's numbers were committed in the wrong order.
        outbox_retention_ms: how long published rows stay in the outbox; -1: for ever.
        watermark: how events are looked for in a store without an order.
        kept_log_max_bytes: how much of its log the server may keep for relays before `status` and
            `check` call it too much; it stops nothing.
        source: ``ce_source`` of the records.
        topics: keys that replace those of the top-level ``topics`` for this journal.
    """

    url: SecretStr | None = None
    url_file: Annotated[Path | None, Field(strict=False)] = None
    layout: Literal[
        "bridge",
        "actor-ts",
        "akka-cassandra",
        "akka-jdbc",
        "akka-r2dbc",
        "custom",
        "debezium-outbox",
        "eventsourcing",
        "marten",
        "message-db",
        "pekko-cassandra",
        "pekko-jdbc",
        "pekko-r2dbc",
    ]
    install: Install = None
    columns: Columns | None = None
    ordering: Literal[
        "auto",
        "snapshot",
        "gaps",
        "wal",
        "binlog",
        "sequence",
        "counter",
        "watermark",
        "change_stream",
    ] = "auto"
    start: Literal["beginning", "now"] = "beginning"
    schema_name: Identifier | None = Field(default=None, alias="schema")
    table: Identifier
    metadata_table: Identifier | None = None
    index_table: Identifier | None = None
    durability: Durability = "flushed"
    on_inversion: Literal["stop", "late"] = "stop"
    outbox_retention_ms: RetentionMs = 0
    watermark: Watermark = Watermark()
    kept_log_max_bytes: LogBytes = 10_737_418_240
    source: SourceUri
    topics: TopicRouting | None = None

    @model_validator(mode="before")
    @classmethod
    def _defaults_by_layout(cls, data: object) -> object:
        if not isinstance(data, dict):
            return data
        layout = data.get("layout")
        # Without a valid layout the rest is irrelevant: only the layout is reported.
        shape = shape_of(layout, None) if isinstance(layout, str) else None
        derived: dict[str, object] = {"table": shape.table if shape else _OWN_TABLE}
        if shape is not None:
            reads_log = data.get("ordering") in ("wal", "binlog")
            alone = reads_log or journal_rules.names_unordered(data)
            derived["install"] = None if alone else "outbox"
            columns = data.get("columns")
            if not shape.sequence_nr and not (
                isinstance(columns, dict) and "sequence_nr" in columns
            ):
                # Their numbers say only when bridge saw them: a late commit is no fault of theirs.
                derived["on_inversion"] = "late"
        return derived | data

    @model_validator(mode="after")
    def _keys_fit_together(self) -> "Journal":
        refuse(journal_rules.problems(self))
        return self

    @property
    def shape(self) -> Layout | None:
        """The columns of somebody else's table; None for our own."""
        return shape_of(self.layout, self.columns)

    @property
    def database(self) -> journal_rules.Database:
        """Kind of the database, from the scheme of the URL."""
        return journal_rules.database_of(self.read_url())

    @property
    def strategy(self) -> journal_rules.Strategy:
        """The ordering in use: the strongest that the database offers, unless one was chosen.

        ``watermark`` stands for ``change_stream``, too, which falls back on it: only the server
        knows whether it has one.
        """
        if self.ordering == "change_stream":
            return "watermark"
        if self.ordering != "auto":
            return self.ordering
        offered = journal_rules.strategies_of(self.database)
        if self.shape and self.install is None and "gaps" in offered:
            return "gaps"  # nothing was added: the table's own ids are all there is
        return offered[0]

    @property
    def standbys(self) -> int:
        """How many standbys must have flushed a row before it is published; 0: none."""
        return self.durability.standbys if isinstance(self.durability, Standbys) else 0

    def read_url(self) -> str:
        """Return the address with its password; a `url_file` is read anew by each call.

        Raises:
            ConfigError: the file cannot be read.
        """
        return journal_rules.read_url(self)


class Relay(Section):
    """How relays share the work, and how rows are cut into transactions.

    Attributes:
        shards: how many relays can publish a journal's events side by side; it has to divide the
            partitions of every topic. Changed by `bridge cursors reshard` only.
        session_timeout_ms: how long a relay may give no sign of life before others take its shards.
        stall_ms: how long one step of a shard may take before its relay ends.
        batch_max_records: records of one transaction at most.
        batch_max_bytes: bytes of one transaction at most; a single larger record still fits.
        max_payload_bytes: an event with a larger payload is parked without being fetched.
        max_metadata_bytes: the same for its tags, type and metadata together.
        max_tags: an event with more tags is parked.
        transaction_max_ms: a transaction is committed after this time at the latest.
        transaction_max_partitions: partitions one transaction touches at most.
        poll_interval_ms: pause between two looks at an idle journal.
        cache_dir: where relays of stores without an order keep what they know of published events;
            None: nowhere, it is read anew at each start.
        on_poison: what to do with an event that cannot be published: it and the later ones of its
            entity wait in the dead-letter topic (`park`), or the relay stops before it (`stop`).
        on_fatal: after an error that stops the relay, the process exits (`exit`), or it stays up,
            unready, and tries again (`hold`).
        hold_retry_ms: pause between those tries when the error needs an operator.
    """

    shards: Shards = 1
    session_timeout_ms: SessionMs = 6_000
    stall_ms: StallMs = 120_000
    batch_max_records: BatchRecords = 5_000
    batch_max_bytes: BatchBytes = 8_388_608
    max_payload_bytes: EventBytes = EventLimits().payload_bytes
    max_metadata_bytes: EventBytes = EventLimits().metadata_bytes
    max_tags: TagCount = EventLimits().tags
    transaction_max_ms: TransactionMs = 500
    transaction_max_partitions: TransactionPartitions = 100
    poll_interval_ms: PollIntervalMs = 20
    cache_dir: Annotated[Path | None, Field(strict=False)] = None
    on_poison: Literal["park", "stop"] = "park"
    on_fatal: Literal["exit", "hold"] = "exit"
    hold_retry_ms: HoldRetryMs = 60_000

    @property
    def page_limits(self) -> PageLimits:
        """Limits of one read from a journal."""
        event = EventLimits(self.max_payload_bytes, self.max_metadata_bytes, self.max_tags)
        return PageLimits(self.batch_max_records, self.batch_max_bytes, event)


class Service(Section):
    """The HTTP port for probes, metrics and status.

    Attributes:
        port: None: no port is opened.
        host: address to listen on.
        check_interval_ms: pause between two measurements of lag and reachability.
        bypassed_interval_ms: pause between two counts of bypassed rows, each of which reads the
            whole journal; 0: never.
    """

    port: Port | None = None
    host: Annotated[str, Field(min_length=1)] = "127.0.0.1"
    check_interval_ms: CheckIntervalMs = 5_000
    bypassed_interval_ms: LookMs = 3_600_000


class Config(Section):
    """The whole configuration.

    Attributes:
        app: prefix of topics, cursors and transactional ids.
        journals: by name, at least one.
    """

    app: Name
    kafka: Kafka
    journals: Annotated[Mapping[Name, Journal], Field(min_length=1)]
    topics: Topics = Topics()
    relay: Relay = Relay()
    service: Service = Service()
    _origins: Mapping[KeyPath, str] = PrivateAttr(default_factory=dict)

    @model_validator(mode="before")
    @classmethod
    def _default_sources(cls, data: object) -> object:
        if not isinstance(data, dict) or not isinstance(data.get("journals"), dict):
            return data

        def default(name: object) -> dict[str, object]:
            # Quoting changes no valid name; an invalid one is reported once, under its own key.
            return {"source": quote(f"/{data.get('app')}/{name}", errors="replace")[:1024]}

        journals = {
            name: default(name) | journal if isinstance(journal, dict) else journal
            for name, journal in data["journals"].items()
        }
        return data | {"journals": journals}

    @model_validator(mode="after")
    def _shards_fit_partitions(self) -> "Config":
        partitions, shards = self.topics.partitions, self.relay.shards
        if partitions % shards:
            what = f"does not divide topics.partitions={partitions}: a partition has one writer"
            refuse([(("relay", "shards"), what)])
        return self

    @model_validator(mode="after")
    def _topics_fit_journals(self) -> "Config":
        refuse(topic_rules.journal_problems(self))
        return self

    def topics_of(self, journal: str) -> Topics:
        """Return the top-level `topics` with the keys that the journal sets itself."""
        own = self.journals[journal].topics
        if own is None:
            return self.topics
        return self.topics.model_copy(
            update={key: getattr(own, key) for key in own.model_fields_set}
        )

    @property
    def origins(self) -> Mapping[KeyPath, str]:
        """Where each given key came from; a key that is absent here has its default."""
        return self._origins

    def with_origins(self, origins: Mapping[KeyPath, str]) -> "Config":
        """Return the same configuration, knowing where its values came from."""
        known = self.model_copy()
        known._origins = dict(origins)
        return known
