"""The record that each backend exports: its configuration rules and its adapter factories."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Protocol

from bridge.config import Journal
from bridge.config.section import Violation
from bridge.core.model.cursor import Cursor
from bridge.core.model.paging import PageLimits
from bridge.core.model.sharding import Shard
from bridge.journals.ports.heads import HeadsView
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
        return self.journal.read_url()

    @property
    def purges_outbox(self) -> bool:
        return self.journal.install == "outbox" and self.journal.outbox_retention_ms >= 0


@dataclass(frozen=True)
class ReaderOptions:
    """The arguments of `bridge.journals.registry.open_journal`."""

    limits: PageLimits
    shard: Shard
    writes_checkpoint: bool
    heads: HeadsView
    only: Shard | None = None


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


@dataclass(frozen=True, kw_only=True)
class Backend:
    """One kind of database. The module that defines it must not import the driver.

    Attributes:
        name: the value of `Journal.database`, and of ``database`` in JSON output.
        title: the name in messages.
        schemes: lower-case URL schemes that select this backend.
        example_url: shown when a URL is invalid.
        orderings: the supported values of ``ordering``, the strongest first.
        layouts: the supported values of ``layout``.
        side_tables: the supported keys among ``metadata_table`` and ``index_table``.
        extra: the extra of the distribution that installs the driver.
        drivers: returns the modules that must be importable before `factories` is called.
        url_rule: returns the problem of a URL, or None. It must not quote the URL's secrets.
        rules: yields the violations of a journal's other keys.
        factories: imports and returns the factories for a journal's ordering.
    """

    name: str
    title: str
    schemes: tuple[str, ...]
    example_url: str
    orderings: tuple[str, ...]
    layouts: tuple[str, ...] = ("bridge",)
    side_tables: tuple[str, ...] = ()
    extra: str = ""
    drivers: Callable[[Journal], Sequence[str]] = lambda _: ()
    url_rule: Callable[[str, "Backend"], str | None] = lambda *_: None
    rules: Callable[[Journal, "Backend"], Iterable[Violation]] = lambda *_: ()
    factories: Callable[[Journal], Factories]

    def violations(self, journal: Journal) -> Iterator[Violation]:
        """Yield the keys of a journal that this backend does not support."""
        if journal.ordering not in ("auto", *self.orderings):
            possible = " or ".join(("auto", *self.orderings))
            yield (
                ("ordering",),
                f"{journal.ordering} is not possible on {self.title}: use {possible}",
            )
        if journal.layout not in self.layouts:
            possible = " or ".join(self.layouts)
            yield ("layout",), f"{journal.layout} is not read on {self.title}: use {possible}"
        for key in ("metadata_table", "index_table"):
            if getattr(journal, key) and not (journal.shape and key in self.side_tables):
                yield (key,), f"must be absent: layout {journal.layout} has none on {self.title}"
        renamed = journal.shape is not None and journal.table != journal.shape.table
        if renamed and "metadata_table" in self.side_tables and journal.metadata_table is None:
            what = "is required when table is given: the default may belong to another journal"
            yield ("metadata_table",), what
        yield from self.rules(journal, self)
