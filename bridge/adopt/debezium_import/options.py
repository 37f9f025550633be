"""Judge the options that have no counterpart: most only run the connector."""

from typing import Final

from bridge.adopt.debezium_import.connector import Connector

__all__ = ["judge_remaining"]

_TRACING_INTERCEPTOR: Final = "io.debezium.tracing.DebeziumTracingProducerInterceptor"
_CHANGES: Final = {
    "column.mask.*": "bridge does not mask columns",
    "column.truncate.*": "bridge does not truncate columns",
    "converters": "bridge has no custom converters of column types",
    "post.processors": "bridge has no post processors",
    "message.prefix.include.list": "bridge relays the table, and no logical decoding messages",
    "producer.override.partitioner.class": "bridge partitions by the key's hash, as Kafka does",
    "snapshot.select.statement.overrides": "bridge's backfill has all rows of the table",
    "topic.creation.groups": "all new topics get the same settings",
}
_NOT_NEEDED: Final = """
    binlog.* connect.* connection.* custom.* database.* driver.* errors.* event.*.handling.mode
    exactly.once.support executor.* extended.headers.enabled flush.lsn.source gtid.* guardrail.*
    heartbeat.* include.* inconsistent.* incremental.snapshot.* internal.* lsn.* max.* min.row.*
    notification.* offset.* offsets.* openlineage.* plugin.name poll.* publication.* publish.via.*
    query.fetch.size read.only replica.identity.* retriable.* schema.history.* schema.refresh.mode
    signal.* skip.messages.* slot.* snapshot.* statistics.* status.update.* streaming.delay.ms
    tasks.* tombstones.on.delete topic.creation.* topic.heartbeat.* topic.transaction
    transaction.* unavailable.value.placeholder xmin.* admin.override.* consumer.override.*
    producer.override.* config.* *.plugin.version name plugin.path bootstrap.servers
    *.include.list *.exclude.list *.whitelist *.blacklist table.ignore.builtin message.key.columns
    *.handling.mode time.precision.mode *.adjustment.mode sanitize.field.names
    *.propagate.source.type money.fraction.digits enable.time.adjuster
""".split()  # noqa: SIM905 - a list would take 60 lines
"""Options that run the connector, or that concern only other records than those of events.

Those that set types and names are here too: they have been rejected already if they matter.
"""


def judge_remaining(connector: Connector) -> None:
    """Reject each unread option, unless it is known to leave the records of events as they are."""
    for option in connector.unread("producer.*interceptor.classes"):
        if connector.raw(option) not in ("", _TRACING_INTERCEPTOR):
            connector.reject(option, "bridge runs no interceptors")
    for glob, difference in _CHANGES.items():
        for option in filter(connector.has, connector.unread(glob)):
            connector.reject(option, difference)
    for name in connector.listed("converters") + connector.listed("post.processors"):
        connector.ignore(f"{name}.*", f"post.processors.{name}.*")
    if "c" in connector.listed("skipped.operations"):
        connector.reject("skipped.operations", "the connector skips inserts; bridge publishes them")
    connector.reject_unless(
        "provide.transaction.metadata", ("false",), "bridge writes no topic of transactions"
    )
    connector.reject_unless(
        "producer.override.partitioner.ignore.keys", ("false",), "bridge partitions by the key"
    )
    for part in ("key", "value"):
        serializers = ("stringserializer", "bytearrayserializer")
        option = f"producer.override.{part}.serializer"
        connector.reject_unless(option, serializers, "bridge writes the converter's bytes")
    if connector.ignore("producer.override.s[as][sl]*", "producer.override.security.*"):
        connector.todo.append("Set the Kafka login and TLS in kafka.properties.")
    connector.ignore(*_NOT_NEEDED)
    for option in filter(connector.has, connector.unread("*")):
        connector.reject(option, "bridge does not know this option, which may change the records")
