"""The adapters of a journal that is read through SQLAlchemy alone."""

from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.generic.database import GenericDatabase
from bridge.journals.generic.health import GenericHealth
from bridge.journals.generic.installer import GenericInstaller
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.generic.verify import GenericSource
from bridge.journals.ports.backend import ReaderOptions, Target, VerifyOptions
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader
from bridge.journals.ports.verify import VerifySource

__all__ = ["health", "installer", "outbox", "reader", "verify_source"]


def _tables(target: Target) -> BridgeTables:
    return BridgeTables(
        target.journal.schema_name, counted=target.journal.effective_ordering == "counter"
    )


def reader(target: Target, options: ReaderOptions) -> JournalReader:
    database = GenericDatabase(
        target.relay, target.url, _tables(target), shard=options.shard.number
    )
    return GapsJournal(database, options.limits, target.journal.start)


def installer(target: Target) -> Installer:
    return GenericInstaller(target.app, target.name, target.url, _tables(target))


def health(target: Target, _: HeadsView) -> JournalHealth:
    return GenericHealth(target.app, target.name, target.url, _tables(target))


def outbox(_: Target) -> None:
    return None


def verify_source(target: Target, options: VerifyOptions) -> VerifySource:
    return GenericSource(target.url, _tables(target), options.cursor, options.max_payload_bytes)
