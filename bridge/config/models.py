"""The configuration as typed, frozen values. Every public key is a field here."""

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Annotated, Literal
from urllib.parse import quote

from pydantic import Field, PrivateAttr, field_validator, model_validator

from bridge.config.journal import Journal, Watermark, clean_up_problems, marking_problems
from bridge.config.problems import KeyPath
from bridge.config.properties import property_problems
from bridge.config.records import Records
from bridge.config.schema_registry import SchemaRegistry
from bridge.config.secret_files import read_property_files
from bridge.config.section import Section, Violation, refuse
from bridge.config.security import security_violations
from bridge.config.shape import layout_violations
from bridge.config.topics import Topics, shared_topic_violations
from bridge.config.values import BootstrapServers, EventBytes, IntervalMs, Name, WholeNumber
from bridge.core.model.limits import EventLimits
from bridge.core.model.paging import PageLimits
from bridge.redact import MASK, is_secret_name, redact

__all__ = ["Config", "Journal", "Kafka", "Relay", "Section", "Service", "Topics", "Watermark"]


_TYPED = "format avro, with schemas or subjects"
_NEEDS = {
    "schemas": "format avro",
    "subjects": "format avro",
    "truncate_times": _TYPED,
    "assume_utc": _TYPED,
    "unwrap": "layout actor-ts",
}


class Kafka(Section):
    """The connection to the brokers.

    Attributes:
        bootstrap_servers: ``host:port``, several separated by commas.
        properties: extra librdkafka properties as strings, except those that the guarantees depend
            on. Includes the values read from `property_files`.
        property_files: property → file that holds its value. Never show these values.
        publisher: the client that writes the relay's transactions. `auto` is `bulk`, unless a
            property needs `librdkafka`.
    """

    bootstrap_servers: BootstrapServers
    properties: Mapping[str, str] = {}
    property_files: Mapping[str, Annotated[Path, Field(strict=False)]] = {}
    publisher: Literal["auto", "bulk", "librdkafka"] = "auto"

    @model_validator(mode="before")
    @classmethod
    def _read_property_files(cls, data: object) -> object:
        if not isinstance(data, dict):
            return data
        files, properties = data.get("property_files"), data.get("properties") or {}
        if not isinstance(files, Mapping) or not isinstance(properties, Mapping):
            return data
        values, violations = read_property_files(files, properties)
        refuse(violations)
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
    def _security_is_consistent(self) -> Kafka:
        refuse(security_violations(self.bootstrap_servers, self.properties))
        return self

    def __repr_args__(self) -> list[tuple[str | None, object]]:
        """Keep secrets out of every repr."""
        shown = self.shown_properties
        return [("bootstrap_servers", self.bootstrap_servers), ("properties", shown)]


class Relay(Section):
    """How relays share the work, and how rows are batched into transactions.

    Attributes:
        shards: how many relays can publish a journal in parallel. It must divide every topic's
            partition count, and only `bridge cursors reshard` changes it.
        session_timeout_ms: how long a relay may miss heartbeats before others take its shards.
        stall_ms: how long one step of a shard may take before its relay exits.
        batch_max_records: the most records in one transaction.
        batch_max_bytes: the most bytes in one transaction. A single larger record still fits.
        max_payload_bytes: an event with a larger payload is parked without being fetched.
        max_metadata_bytes: the same limit for its tags, type and metadata together.
        max_tags: an event with more tags is parked.
        transaction_max_ms: how long rows are added to a transaction at most.
        transaction_max_partitions: the most partitions that one transaction writes to.
        poll_interval_ms: the pause between polls of an idle journal.
        cache_dir: where relays of watermark journals cache published heads. With None, the heads
            are reread from Kafka at each start.
        on_poison: what to do with an event that cannot be published. `park` sends it and its
            entity's later events to the dead-letter topic; `stop` stops the relay before it.
        on_database_change: what to do if the database may have lost published events: `stop`, or
            `reanchor` to compare it with the topics, report the lost events and go on.
        on_fatal: what the process does after an error that stops the relay: `exit`, or `hold` to
            stay up, unready, and retry.
        hold_retry_ms: the pause between those retries when the error needs an operator.
    """

    # Each shard is a producer, and reads the whole journal.
    shards: Annotated[WholeNumber, Field(ge=1, le=64)] = 1
    # Below 1 s, a short pause looks like a crash. By default, brokers reject less than 6 s.
    session_timeout_ms: Annotated[WholeNumber, Field(ge=1_000, le=300_000)] = 6_000
    stall_ms: Annotated[WholeNumber, Field(ge=5_000, le=86_400_000)] = 120_000
    # librdkafka's own queue holds 100,000 messages by default.
    batch_max_records: Annotated[WholeNumber, Field(ge=1, le=100_000)] = 5_000
    # Two batches are in memory at once: one is read while the other commits.
    batch_max_bytes: Annotated[WholeNumber, Field(ge=1_024, le=268_435_456)] = 8_388_608
    max_payload_bytes: EventBytes = EventLimits().payload_bytes
    max_metadata_bytes: EventBytes = EventLimits().metadata_bytes
    max_tags: Annotated[WholeNumber, Field(ge=1, le=100_000)] = EventLimits().tags
    # The broker aborts a transaction after 15 s; the commit itself needs a part of that.
    transaction_max_ms: Annotated[WholeNumber, Field(ge=1, le=10_000)] = 500
    transaction_max_partitions: Annotated[WholeNumber, Field(ge=1, le=10_000)] = 500
    poll_interval_ms: Annotated[WholeNumber, Field(ge=1, le=60_000)] = 20
    cache_dir: Annotated[Path | None, Field(strict=False)] = None
    on_poison: Literal["park", "stop"] = "park"
    on_database_change: Literal["stop", "reanchor"] = "stop"
    on_fatal: Literal["exit", "hold"] = "exit"
    hold_retry_ms: Annotated[WholeNumber, Field(ge=100, le=3_600_000)] = 60_000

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

    port: Annotated[WholeNumber, Field(ge=1, le=65_535)] | None = None
    host: Annotated[str, Field(min_length=1)] = "127.0.0.1"
    check_interval_ms: Annotated[WholeNumber, Field(ge=100, le=600_000)] = 5_000
    bypassed_interval_ms: IntervalMs = 3_600_000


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
    records: Records = Records()
    schema_registry: SchemaRegistry = SchemaRegistry()
    relay: Relay = Relay()
    service: Service = Service()
    _origins: Mapping[KeyPath, str] = PrivateAttr(default_factory=dict)
    _secret_keys: frozenset[KeyPath] = PrivateAttr(default_factory=frozenset)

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
    def _shards_fit_partitions(self) -> Config:
        partitions, shards = self.topics.partitions, self.relay.shards
        if partitions % shards:
            what = f"does not divide topics.partitions={partitions}: a partition has one writer"
            refuse([(("relay", "shards"), what)])
        return self

    @model_validator(mode="after")
    def _topics_fit_journals(self) -> Config:
        own = {name: journal.topics for name, journal in self.journals.items()}
        refuse(shared_topic_violations(self.app, self.topics, own))
        return self

    @model_validator(mode="after")
    def _partitioners_fit_shards(self) -> Config:
        for name in self.journals if self.relay.shards > 1 else ():
            if (partitioner := self.topics_of(name).partitioner) != "murmur2":
                what = f"must be 1: journal {name} has topics.partitioner {partitioner}"
                refuse([(("relay", "shards"), what)])
        return self

    @model_validator(mode="after")
    def _clean_up_fits_journals(self) -> Config:
        refuse(
            (("journals", name, "delete_after_ms"), what)
            for name, journal in self.journals.items()
            for what in clean_up_problems(journal)
        )
        refuse(
            (("journals", name, "mark_sent"), what)
            for name, journal in self.journals.items()
            for what in marking_problems(journal)
        )
        return self

    @model_validator(mode="after")
    def _records_fit_journals(self) -> Config:
        refuse(record_violations(self.records, self.journals, self.schema_registry))
        return self

    @model_validator(mode="after")
    def _debezium_fits_journals(self) -> Config:
        for name, journal in self.journals.items():
            records = self.records_of(name)
            if records.format == "debezium":
                own = journal.records and "debezium" in journal.records.model_fields_set
                section = (*(("journals", name) if own else ()), "records", "debezium")
                found = records.debezium.violations(journal.effective_layout, self.relay.shards)
                refuse(((*section, *key), what) for key, what in found)
        return self

    @model_validator(mode="after")
    def _shapes_fit_journals(self) -> Config:
        refuse(
            (("records", key), "names a table's columns: move it to journals.NAME.records")
            for key in ("value", "headers")
            if getattr(self.records, key)
        )
        for name, journal in self.journals.items():
            found = _shape_violations(self.records_of(name), journal)
            refuse((("journals", name, "records", *key), what) for key, what in found)
        return self

    def topics_of(self, journal: str) -> Topics:
        """Return the top-level `topics` with the keys that the journal sets itself."""
        return self.topics.overridden_by(self.journals[journal].topics)

    def source_of(self, journal: str) -> str:
        """Return the ``ce_source`` of a journal's records."""
        return self.journals[journal].source.format(app=self.app, journal=journal)

    def records_of(self, journal: str) -> Records:
        """Return the top-level `records` with the keys that the journal sets itself."""
        return effective_records(self.records, self.journals[journal])

    @property
    def origins(self) -> Mapping[KeyPath, str]:
        """Where each given key came from; a key that is absent here has its default."""
        return self._origins

    @property
    def secret_keys(self) -> frozenset[KeyPath]:
        """The keys whose values hold a variable with a secret's name, as ``DB_PASSWORD``."""
        return self._secret_keys

    def with_origins(
        self, origins: Mapping[KeyPath, str], secret_keys: Iterable[KeyPath] = ()
    ) -> Config:
        """Return a copy of the configuration that records where its values came from."""
        known = self.model_copy()
        known._origins = dict(origins)
        known._secret_keys = frozenset(secret_keys)
        return known


def effective_records(shared: Records, journal: Journal) -> Records:
    """Return a journal's settings, without inherited ones that do not apply to it."""
    records = shared.overridden_by(journal.records)
    is_typed = records.format == "avro" and records.is_typed
    return records.model_copy(
        update={
            "schemas": records.schemas if is_typed else None,
            "subjects": records.subjects if is_typed else {},
            "truncate_times": records.truncate_times and is_typed,
            "assume_utc": records.assume_utc and is_typed,
            "unwrap": records.unwrap and journal.layout == "actor-ts",
        }
    )


def _shape_violations(records: Records, journal: Journal) -> Iterator[Violation]:
    if records.is_shaped and records.format != "raw":
        yield ("format",), "must be raw, because `value` or `headers` is set"
    elif records.is_shaped:
        yield from layout_violations(records.value, records.headers, journal.effective_layout)


def record_violations(
    shared: Records, journals: Mapping[str, Journal], registry: SchemaRegistry
) -> Iterator[Violation]:
    """Yield the settings that would have no effect, and a registry that is missing."""
    effective = {name: effective_records(shared, journal) for name, journal in journals.items()}
    for key, need in _NEEDS.items():
        if getattr(shared, key) and not any(
            getattr(records, key) for records in effective.values()
        ):
            yield ("records", key), f"applies to no journal: it needs {need}"
        for name, journal in journals.items():
            if getattr(journal.records, key, None) and not getattr(effective[name], key):
                yield ("journals", name, "records", key), f"needs {need}"
    if registry.url is None and any(records.uses_registry for records in effective.values()):
        yield (
            ("schema_registry", "url"),
            "is required for records.format avro, and for Avro converters",
        )
