"""The adapters of a MySQL or MariaDB journal with the `binlog` ordering."""

from bridge.journals.mysql.binlog.health import BinlogHealth
from bridge.journals.mysql.binlog.journal import BinlogJournal
from bridge.journals.mysql.binlog.verify import BinlogSource
from bridge.journals.mysql.polling.factory import installer, table_of
from bridge.journals.ports.backend import ReaderOptions, Target, VerifyOptions
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import JournalReader
from bridge.journals.ports.verify import VerifySource

__all__ = ["health", "installer", "outbox", "reader", "verify_source"]


def reader(target: Target, options: ReaderOptions) -> JournalReader:
    return BinlogJournal(
        reader=target.relay,
        url=target.url,
        table=table_of(target),
        limits=options.limits,
        start=target.journal.start,
        shard=options.shard.number,
        writes_checkpoint=options.writes_checkpoint,
    )


def health(target: Target, _: HeadsView) -> JournalHealth:
    return BinlogHealth(target.app, target.name, target.url, table_of(target))


def outbox(_: Target) -> None:
    return None


def verify_source(target: Target, options: VerifyOptions) -> VerifySource:
    return BinlogSource(target.url, table_of(target), options.cursor, options.max_payload_bytes)
