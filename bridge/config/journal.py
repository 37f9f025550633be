"""The configuration of one journal, and the rules that hold for every backend."""

from collections.abc import Iterator, Mapping
from importlib import import_module
from pathlib import Path
from typing import Annotated, Final, Literal, Protocol

from pydantic import (
    BeforeValidator,
    Field,
    SecretStr,
    model_validator,
)

from bridge.config.columns import Columns, shape_of
from bridge.config.secret_files import read_secret
from bridge.config.section import Section, Violation, refuse
from bridge.config.topics import TopicRouting
from bridge.config.values import (
    Durability,
    Identifier,
    LogBytes,
    LookMs,
    PartitionSize,
    Percent,
    RetentionMs,
    SourceUri,
    Standbys,
)
from bridge.errors import ConfigError
from bridge.layouts import FixedTags, Layout

__all__ = ["OWN_TABLE", "BackendRules", "Journal", "Watermark"]

OWN_TABLE: Final = "bridge_events"

Install = Annotated[
    Literal["outbox", "columns"] | None, BeforeValidator(lambda key: None if key == "none" else key)
]


class BackendRules(Protocol):
    """The part of `bridge.journals.ports.backend.Backend` that validation uses."""

    name: str
    orderings: tuple[str, ...]

    def violations(self, journal: "Journal") -> Iterator[Violation]: ...


class _Registry(Protocol):
    def backend_of(self, url: str) -> BackendRules: ...

    def url_problem(self, url: str) -> str | None: ...


def _registry() -> _Registry:
    """Load the backends on first use, by name: they depend on this module (decision 0096)."""
    return import_module("bridge.journals.registry")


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
        derived: dict[str, object] = {"table": shape.table if shape else OWN_TABLE}
        if shape is not None:
            reads_log = data.get("ordering") in ("wal", "binlog")
            alone = reads_log or _names_unordered_store(data)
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
        refuse(_violations(self))
        return self

    @property
    def shape(self) -> Layout | None:
        """The columns of somebody else's table; None for our own."""
        return shape_of(self.layout, self.columns)

    @property
    def backend(self) -> BackendRules:
        """The backend that the URL's scheme selects."""
        return _registry().backend_of(self.read_url())

    @property
    def database(self) -> str:
        """Kind of the database, from the scheme of the URL."""
        return self.backend.name

    @property
    def strategy(self) -> str:
        """The ordering in use: the strongest that the database offers, unless one was chosen.

        ``watermark`` stands for ``change_stream``, too, which falls back on it: only the server
        knows whether it has one.
        """
        ordering: str = self.ordering
        if ordering == "auto":
            offered = self.backend.orderings
            # With nothing installed, the table's own ids are the only order there is.
            by_id = self.shape and self.install is None and "gaps" in offered
            ordering = "gaps" if by_id else offered[0]
        return "watermark" if ordering == "change_stream" else ordering

    @property
    def standbys(self) -> int:
        """How many standbys must have flushed a row before it is published; 0: none."""
        return self.durability.standbys if isinstance(self.durability, Standbys) else 0

    def read_url(self) -> str:
        """Return the address with its password; a `url_file` is read anew by each call.

        Raises:
            ConfigError: the file cannot be read.
        """
        if self.url is not None:
            return _canonical(self.url.get_secret_value())
        if self.url_file is None:
            raise ConfigError("the journal has neither url nor url_file")
        try:
            return _canonical(read_secret(self.url_file))
        except ValueError as error:
            raise ConfigError(f"url_file: {error}") from None


def _violations(journal: Journal) -> Iterator[Violation]:
    if journal.shape is None:
        if journal.install is not None:
            yield ("install",), "must be absent: layout bridge carries its order in its own columns"
        if journal.columns is not None:
            yield ("columns",), "must be absent: layout bridge has the columns that it makes"
    else:
        yield from _shape_problems(journal, journal.shape)
    if journal.outbox_retention_ms and journal.install != "outbox":
        yield ("outbox_retention_ms",), "is for install outbox: there is no outbox otherwise"
    if (journal.url is None) == (journal.url_file is None):
        given = "neither is given" if journal.url is None else "both are given"
        yield (), f"exactly one of url and url_file is needed, {given}"
        return
    key = ("url",) if journal.url is not None else ("url_file",)
    try:
        url = journal.read_url()
    except ConfigError as error:
        is_url = ":/" in str(journal.url_file)
        yield key, "is a URL, not a path: use url" if is_url else error.what.partition(": ")[2]
        return
    if problem := _registry().url_problem(url):
        yield key, problem
    else:
        yield from journal.backend.violations(journal)


def _shape_problems(journal: Journal, shape: Layout) -> Iterator[Violation]:
    for key in ("persistence_id", "payload"):
        if not getattr(shape, key):
            yield ("columns", key), "is required for layout custom"
    if shape.tags == FixedTags(()):
        yield ("columns",), "neither tags nor tags_column is given: no event would have a topic"
    if journal.install == "columns" and shape.sequence_nr is None:
        what = "columns needs numbers, which the events do not have: use outbox, which numbers them"
        yield ("install",), what


def _names_unordered_store(data: Mapping[str, object]) -> bool:
    """Return whether a journal's unvalidated keys name a store without an order."""
    url, file = data.get("url"), data.get("url_file")
    if isinstance(file, str | Path):
        try:
            url = read_secret(Path(file))
        except ValueError:
            return False  # reported later, with the key
    return isinstance(url, str) and "watermark" in _registry().backend_of(url).orderings


def _canonical(url: str) -> str:
    """Spell the scheme as every driver takes it: lower case, and PostgreSQL's in full."""
    scheme, separator, rest = url.partition("://")
    if not separator:
        return url
    return f"{'postgresql' if scheme.lower() == 'postgres' else scheme.lower()}://{rest}"
