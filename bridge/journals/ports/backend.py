"""The factories that each backend exports, and their arguments."""

from dataclasses import dataclass, field
from typing import Protocol

from bridge.config import Journal
from bridge.config.backends.model import Backend
from bridge.core.model.cursor import Cursor
from bridge.core.model.paging import PageLimits
from bridge.core.model.sharding import Shard
from bridge.journals.ports.heads import HeadsView, NoHeads
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader
from bridge.journals.ports.outbox import Outbox
from bridge.journals.ports.verify import VerifySource

__all__ = ["Backend", "Factories", "ReaderOptions", "Target", "VerifyOptions"]


@dataclass(frozen=True)
class Target:
    """The journal that an adapter is created for."""

    app: str
    name: str
    journal: Journal

    @property
    def relay(self) -> tuple[str, str]:
        """(app, journal name): the key of the relay's rows in `bridge_state`."""
        return self.app, self.name

    @property
    def url(self) -> str:
        """Pass it on unchanged, so that `current_url` can read a `url_file` again."""
        return self.journal.connection_url

    @property
    def purges_outbox(self) -> bool:
        return self.journal.install == "outbox" and self.journal.outbox_retention_ms >= 0


@dataclass(frozen=True)
class ReaderOptions:
    """The arguments of `bridge.journals.registry.open_journal`, and `relay.poll_interval_ms`."""

    limits: PageLimits
    shard: Shard = field(default_factory=lambda: Shard(0, 1))
    writes_checkpoint: bool = True
    heads: HeadsView = field(default_factory=NoHeads)
    only: Shard | None = None
    poll_interval_s: float = 0.02
    needs_old_rows: bool = True


@dataclass(frozen=True)
class VerifyOptions:
    """The arguments of `bridge.journals.registry.open_verify_source`."""

    cursor: Cursor | None
    max_payload_bytes: int | None
    heads: HeadsView | None


class Factories(Protocol):
    """Creates a journal's adapters. Only the verify source connects when it is created."""

    def reader(self, target: Target, options: ReaderOptions, /) -> JournalReader: ...

    def installer(self, target: Target, /) -> Installer: ...

    def health(self, target: Target, heads: HeadsView, /) -> JournalHealth: ...

    def outbox(self, target: Target, /) -> Outbox | None:
        """Return None if the journal has nothing to purge."""

    def verify_source(self, target: Target, options: VerifyOptions, /) -> VerifySource: ...
