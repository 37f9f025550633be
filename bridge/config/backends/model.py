"""The record of one kind of database."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Self

from bridge.config.journal_keys import JournalKeys
from bridge.config.section import Violation

__all__ = ["Backend", "Capabilities"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Capabilities:
    """What a backend offers to one journal. Code outside `bridge.journals` tests these, not names.

    Attributes:
        has_commit_order: a position covers all earlier events. Otherwise the relay keeps each
            entity's published head in a topic, and the journal cannot be re-anchored.
        reads_log: events come from the transaction log, so their rows may be gone.
        has_slot: a replication slot retains that log.
        replays_since_init: a new reader finds every event since `bridge init` in commit order, as a
            cut-over from Debezium requires.
    """

    has_commit_order: bool
    reads_log: bool
    has_slot: bool
    replays_since_init: bool

    @classmethod
    def of(cls, journal: JournalKeys, ordering: str) -> Self:
        """Return what a journal gets with its effective ordering and its install mode."""
        polls_outbox = journal.install == "outbox" and ordering in ("snapshot", "gaps")
        replays_wal = ordering == "wal" and journal.start == "beginning"
        return cls(
            has_commit_order=ordering != "watermark",
            reads_log=ordering in ("wal", "binlog"),
            has_slot=ordering == "wal",
            replays_since_init=polls_outbox or replays_wal or journal.is_outbox_from_log,
        )


@dataclass(frozen=True, kw_only=True)
class Backend:
    """One kind of database.

    Attributes:
        name: the value of `Journal.database`, and of ``database`` in JSON output.
        title: the name in messages.
        schemes: lower-case URL schemes that select this backend.
        example_url: shown when a URL is invalid.
        orderings: the supported values of ``ordering``, the strongest first.
        layouts: the supported values of ``layout``.
        side_tables: the supported keys among ``metadata_table`` and ``index_table``.
        has_fixed_metadata_table: its default name does not follow that of the journal's table.
        extra: the extra of the distribution that installs the driver.
        drivers: returns the modules that must be importable before an adapter is created.
        url_rule: returns the problem of a URL, or None. It must not quote the URL's secrets.
        rules: yields the violations of a journal's other keys.
        namespace: the noun for what a schema-diff tool compares; None if there are no such tools.
        factories: returns a journal's `bridge.journals.ports.backend.Factories`. Only a backend
            from outside this package has it; `bridge.journals.registry` lists the others'.
    """

    name: str
    title: str
    schemes: tuple[str, ...]
    example_url: str
    orderings: tuple[str, ...]
    layouts: tuple[str, ...] = ("bridge",)
    side_tables: tuple[str, ...] = ()
    has_fixed_metadata_table: bool = False
    extra: str = ""
    drivers: Callable[[JournalKeys], Sequence[str]] = lambda _: ()
    url_rule: Callable[[str, Backend], str | None] = lambda *_: None
    rules: Callable[[JournalKeys, Backend], Iterable[Violation]] = lambda *_: ()
    namespace: str | None = None
    factories: Callable[[Any], Any] | None = None

    @property
    def has_commit_order(self) -> bool:
        return "watermark" not in self.orderings

    def strongest_ordering(self, journal: JournalKeys) -> str:
        """Return the ordering that ``auto`` stands for."""
        # With nothing installed, the table's own ids are the only order.
        is_bare = not journal.effective_layout.is_own and journal.install is None
        return "gaps" if is_bare and "gaps" in self.orderings else self.orderings[0]

    def offers_own_schema(self, journal: JournalKeys) -> bool:
        """Return whether bridge's objects can be kept apart from the application's."""
        return self.namespace == "schema" and journal.ordering != "counter"

    def violations(self, journal: JournalKeys) -> Iterator[Violation]:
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
        layout = journal.effective_layout
        for key in ("metadata_table", "index_table"):
            if getattr(journal, key) and (layout.is_own or key not in self.side_tables):
                yield (key,), f"must be absent: layout {journal.layout} has none on {self.title}"
        renamed = not layout.is_own and journal.table != layout.table
        if renamed and self.has_fixed_metadata_table and journal.metadata_table is None:
            what = "is required when table is given: the default may belong to another journal"
            yield ("metadata_table",), what
        yield from self.rules(journal, self)
