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
from bridge.config.records import Records
from bridge.config.secret_files import read_secret
from bridge.config.section import Section, Violation, refuse
from bridge.config.topics import TopicRouting
from bridge.config.values import (
    Durability,
    Identifier,
    IntervalMs,
    LogBytes,
    PartitionSize,
    Percent,
    RetentionMs,
    SourceUri,
    StandbyCount,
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
    """Scan intervals and time limits for stores without a commit order.

    Attributes:
        eventual_consistency_delay_ms: the age at which an event is assumed to be visible.
        index_period_ms: the pause between scans of the time index. None uses the store's default.
        backtrack_window_ms: how far back the time index is rescanned.
        backtrack_period_ms: how often it is rescanned.
        reconcile_period_ms: how often all entities are compared with their published heads.
        hole_timeout_ms: how long a missing sequence number blocks the events after it.
        sweep_percent: the share of time that reconciliation may spend reading.
        partition_size: on Cassandra, the number of events per partition in a third-party layout.
    """

    eventual_consistency_delay_ms: IntervalMs = 1_000
    index_period_ms: IntervalMs | None = None
    backtrack_window_ms: IntervalMs = 60_000
    backtrack_period_ms: IntervalMs = 5_000
    reconcile_period_ms: IntervalMs = 60_000
    hole_timeout_ms: IntervalMs = 60_000
    sweep_percent: Percent = 20
    partition_size: PartitionSize = 500_000

    @model_validator(mode="after")
    def _scans_leave_no_gaps(self) -> "Watermark":
        delay = "eventual_consistency_delay_ms"
        limits = [
            ("backtrack_window_ms", "backtrack_period_ms", "it would leave gaps"),
            ("hole_timeout_ms", delay, "holes would expire before late events are visible"),
        ]
        if self.reconcile_period_ms:  # 0 sets no bound: sweeps run back to back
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
        url: the database URL, unless `url_file` is given. Use `read_url`.
        url_file: a file that contains the URL.
        layout: the table layout.
        install: how a commit order is added to the application's table. None for layout ``bridge``,
            and if nothing is added (``install: none``).
        columns: column names that override or complete the layout's.
        ordering: the ordering strategy. ``auto`` picks the strongest that the database supports.
        start: whether rows from before the first start are published.
        schema_name: key ``schema``. None means the server's default, ``public``.
        table: the name of the journal's table.
        metadata_table, index_table: a third-party layout's auxiliary tables in Cassandra or
            MongoDB. None uses the layout's names.
        durability: when a row counts as durable.
        on_inversion: what to do when an entity's events were committed out of order.
        outbox_retention_ms: how long published rows stay in the outbox. -1 keeps them forever.
        watermark: scan settings for a store without a commit order.
        kept_log_max_bytes: the amount of retained WAL above which `status` and `check` report a
            problem. It stops nothing.
        source: the records' ``ce_source``.
        topics: overrides of the top-level ``topics`` for this journal.
        records: overrides of the top-level ``records`` for this journal.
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
    records: Records | None = None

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
                # bridge assigns their sequence numbers, so a late commit is not an error.
                derived["on_inversion"] = "late"
        return derived | data

    @model_validator(mode="after")
    def _keys_fit_together(self) -> "Journal":
        refuse(_violations(self))
        return self

    @property
    def shape(self) -> Layout | None:
        """The effective layout, or None for layout ``bridge``."""
        return shape_of(self.layout, self.columns)

    @property
    def backend(self) -> BackendRules:
        """The backend that the URL's scheme selects."""
        return _registry().backend_of(self.read_url())

    @property
    def database(self) -> str:
        """The name of the backend, such as ``postgresql``."""
        return self.backend.name

    @property
    def strategy(self) -> str:
        """The ordering in use: the configured one, or the strongest that the database supports.

        ``change_stream`` is reported as ``watermark``, on which it falls back: only the server
        knows whether it has change streams.
        """
        ordering: str = self.ordering
        if ordering == "auto":
            offered = self.backend.orderings
            # With nothing installed, the table's own ids are the only order.
            by_id = self.shape and self.install is None and "gaps" in offered
            ordering = "gaps" if by_id else offered[0]
        return "watermark" if ordering == "change_stream" else ordering

    @property
    def standbys(self) -> StandbyCount:
        """The standbys that must flush a row before it is published."""
        if isinstance(self.durability, Standbys):
            return self.durability.standbys
        return 0 if self.durability == "flushed" else self.durability

    def read_url(self) -> str:
        """Return the URL with its password. Each call rereads a `url_file`.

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
            yield ("install",), "must be absent: layout bridge has its own ordering columns"
        if journal.columns is not None and journal.columns.model_fields_set != {"event_type_path"}:
            yield ("columns",), "must be absent: layout bridge has fixed columns"
    else:
        yield from _shape_problems(journal, journal.shape)
    if journal.outbox_retention_ms and journal.install != "outbox":
        yield ("outbox_retention_ms",), "needs install outbox: there is no outbox otherwise"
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
        what = "columns needs a sequence_nr column: use outbox, which assigns sequence numbers"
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
    """Normalize the scheme for the drivers: lower case, and ``postgresql`` in full."""
    scheme, separator, rest = url.partition("://")
    if not separator:
        return url
    return f"{'postgresql' if scheme.lower() == 'postgres' else scheme.lower()}://{rest}"
