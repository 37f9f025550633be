"""The keys of one journal. `bridge.config.journal` checks that they fit together."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated, Literal

from pydantic import BeforeValidator, Field, SecretStr, model_validator

from bridge.config.columns import Columns, layout_of
from bridge.config.records import Records
from bridge.config.secret_files import read_secret
from bridge.config.section import Section, refuse
from bridge.config.shape import placed_columns
from bridge.config.topics import TopicRouting
from bridge.config.values import (
    Durability,
    Identifier,
    IntervalMs,
    LogBytes,
    OneOrMany,
    SourceUri,
    StandbyCount,
    Standbys,
    WholeNumber,
)
from bridge.drivers.url_parts import scheme_of, with_scheme
from bridge.errors import ConfigError
from bridge.layouts import Layout

__all__ = ["JournalKeys", "RiskName", "Watermark", "canonical_url"]

Install = Annotated[
    Literal["outbox", "columns"] | None, BeforeValidator(lambda key: None if key == "none" else key)
]

RiskName = Literal[
    "unlimited-slot",
    "standby-without-slot",
    "short-binlog",
    "moving-rows",
    "deleted-events",
    "unordered-backfill",
    "cascading-clean-up",
    "insert-order",
    "held-rows",
    "due-times",
    "updated-payload",
    "changed-records",
    "rewritten-rows",
]
"""The risks that bridge refuses, unless ``accept_risks`` names them."""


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
    sweep_percent: Annotated[WholeNumber, Field(ge=1, le=100)] = 20
    partition_size: Annotated[WholeNumber, Field(ge=1, le=2_147_483_647)] = 500_000

    @model_validator(mode="after")
    def _scans_leave_no_gaps(self) -> Watermark:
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


class JournalKeys(Section):
    """The keys of a journal, as the backends' rules see them.

    Attributes:
        url: the database URL, unless `url_file` is given. Use `read_url`.
        url_file: a file that contains the URL.
        layout: the table layout.
        install: how a commit order is added to the application's table. None for layout ``bridge``,
            and if nothing is added (``install: none``).
        trigger: the outbox trigger runs once for each row; there is no other value.
        columns: column names that override or complete the layout's.
        ordering: how new rows are found. ``auto`` picks the strongest that the database supports.
        start: whether rows from before the first start are published.
        schema_name: key ``schema``. None means the server's default, ``public``.
        table: the name of the journal's table. See `has_many_tables`.
        message_prefix: read PostgreSQL's logical decoding messages with this prefix, not a table.
        metadata_table, index_table: a third-party layout's auxiliary tables in Cassandra or
            MongoDB. None uses the layout's names.
        durability: when a row counts as durable.
        on_inversion: what to do when an entity's events were committed out of order.
        outbox_retention_ms: how long published rows stay in the outbox. -1 keeps them forever.
        delete_after_ms: the age at which published rows are deleted from the application's outbox
            table. None deletes none.
        mark_sent: set ``columns.sent`` in the published rows, as the former poller did.
        watermark: scan settings for a store without a commit order.
        kept_log_max_bytes: the amount of retained WAL above which `status` and `check` report a
            problem. It stops nothing.
        accept_risks: the risks with which the journal may be set up all the same.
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
        "axon",
        "axon-jdbc",
        "cap",
        "custom",
        "debezium-outbox",
        "django-outbox-pattern",
        "emmett",
        "eventsourcing",
        "eventuate-tram",
        "laravel-event-sourcing",
        "marten",
        "masstransit",
        "message-db",
        "pekko-cassandra",
        "pekko-jdbc",
        "pekko-r2dbc",
        "spring-modulith",
        "watermill",
    ]
    install: Install = None
    trigger: Literal["row"] = "row"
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
    message_prefix: Identifier | None = None
    metadata_table: Identifier | None = None
    index_table: Identifier | None = None
    durability: Durability = "synchronous"
    on_inversion: Literal["stop", "late"] = "stop"
    # Up to ten years. For longer, use -1.
    outbox_retention_ms: Annotated[WholeNumber, Field(ge=-1, le=315_360_000_000)] = 0
    delete_after_ms: Annotated[WholeNumber, Field(ge=0, le=315_360_000_000)] | None = None
    mark_sent: bool = False
    watermark: Watermark = Watermark()
    kept_log_max_bytes: LogBytes = 10_737_418_240
    accept_risks: Annotated[tuple[RiskName, ...], Field(strict=False), OneOrMany] = ()
    source: SourceUri
    topics: TopicRouting | None = None
    records: Records | None = None

    @property
    def effective_layout(self) -> Layout:
        """The layout with `columns` applied."""
        layout = layout_of(self.layout, self.columns)
        if self.has_many_tables:
            layout = replace(layout, has_many_tables=True)
        if self.records and self.records.is_shaped and not layout.is_own:
            parts = (*self.records.value.values(), *self.records.headers.values())
            layout = replace(layout, placed=placed_columns(parts, layout))
        if self.is_outbox_from_log and layout.identity and layout.identity not in layout.headers:
            # Only this header ties a record to its row.
            return replace(layout, headers=(*layout.headers, layout.identity))
        return layout

    @property
    def is_outbox_from_log(self) -> bool:
        """Whether this is the main set-up: an outbox table that is read from a database's log.

        An outbox table has no sequence numbers, and without a trigger nothing in the database
        assigns any. The code that tests this follows from that (decision 119):

        - The relay counts the events in the order of the log, and keeps the count in its cursor.
        - `bridge init` lists the existing rows in `bridge_before`, which gives them their numbers.
        - A row does not show its number. So a record carries the row's event id in a header, by
          which `verify` and a re-anchor match the two, and the clean-up needs a queue of the rows.
        - No row can be found by its number, and the application may have deleted it at once. So a
          parked event is copied to the dead-letter topic.
        """
        layout = layout_of(self.layout, self.columns)
        return self.ordering in ("wal", "binlog") and layout.sequence_nr is None

    @property
    def cleans_up(self) -> bool:
        """Whether the relay deletes or marks the rows that it has published."""
        return self.delete_after_ms is not None or self.mark_sent

    @property
    def has_clean_up_queue(self) -> bool:
        """Whether it finds those rows by a queue. A trigger has recorded their numbers instead."""
        return self.cleans_up and self.ordering in ("wal", "binlog")

    @property
    def replaces_poller(self) -> bool:
        """Whether the journal's topics may hold the records of another producer."""
        return self.columns is not None and self.columns.sent is not None

    @property
    def replaces_poller_without_mark(self) -> bool:
        """Whether that poller deletes the rows that it has sent, or keeps its last id or time."""
        return self.columns is not None and self.columns.sent is False

    @property
    def has_many_tables(self) -> bool:
        """Whether `table` and `schema_name` are patterns, in which ``*`` matches anything."""
        return self.is_outbox_from_log and "*" in f"{self.schema_name}{self.table}"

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
            return canonical_url(self.url.get_secret_value())
        if self.url_file is None:
            raise ConfigError("the journal has neither url nor url_file")
        try:
            return canonical_url(read_secret(self.url_file))
        except ValueError as error:
            raise ConfigError(f"url_file: {error}") from None


def canonical_url(url: str) -> str:
    """Normalize the scheme for the drivers: lower case, and ``postgresql`` in full."""
    if "://" not in url:
        return url
    scheme = scheme_of(url)
    return with_scheme(url, "postgresql" if scheme == "postgres" else scheme)
