"""The configuration of one journal, and the rules that hold for every backend."""

from collections.abc import Iterator, Mapping
from pathlib import Path

from pydantic import PrivateAttr, model_validator

from bridge.config.backends.known import backend_of, url_problem
from bridge.config.backends.model import Backend, Capabilities
from bridge.config.columns import layout_of
from bridge.config.journal_keys import JournalKeys, Watermark
from bridge.config.secret_files import read_secret
from bridge.config.section import Violation, refuse
from bridge.config.url_file import UrlFile
from bridge.errors import ConfigError
from bridge.layouts import FixedTags, Layout, reference
from bridge.layouts.references import MESSAGE

__all__ = ["Journal", "Watermark", "clean_up_problems", "marking_problems", "table_problems"]


class Journal(JournalKeys):
    """One journal to relay: its keys, which fit together, and what follows from them."""

    _file: UrlFile | None = PrivateAttr(default=None)

    @model_validator(mode="before")
    @classmethod
    def _defaults_by_layout(cls, data: object) -> object:
        if not isinstance(data, dict):
            return data
        # Without a valid layout the rest is irrelevant: only the layout is reported.
        layout = layout_of(str(data.get("layout")), None)
        derived: dict[str, object] = {"table": layout.table}
        if not layout.is_own:
            reads_log = data.get("ordering") in ("wal", "binlog")
            alone = reads_log or _names_unordered_store(data)
            derived["install"] = None if alone else "outbox"
            columns = data.get("columns")
            given = columns.get("sequence_nr") if isinstance(columns, dict) else None
            if not (layout.sequence_nr if given is None else given):
                # bridge assigns their sequence numbers, so a late commit is not an error.
                derived["on_inversion"] = "late"
        return derived | data

    @model_validator(mode="after")
    def _keys_fit_together(self) -> Journal:
        refuse(_violations(self))
        return self

    @property
    def connection_url(self) -> str:
        """The URL for adapters; from a `url_file` it is a `RenewableUrl`."""
        file = self._url_file()
        return self.read_url() if file is None else file.read()

    @property
    def last_url(self) -> str:
        """The URL as it was last read, whatever a `url_file` holds now."""
        file = self._url_file()
        return self.read_url() if file is None else file.last

    def _url_file(self) -> UrlFile | None:
        if self.url is not None or self.url_file is None:
            return None
        if self._file is None or self._file.path != self.url_file:
            self._file = UrlFile(self.url_file, self.read_url())
        return self._file

    @property
    def backend(self) -> Backend:
        """The backend that the URL's scheme selects."""
        return backend_of(self.last_url)

    @property
    def database(self) -> str:
        """The name of the backend, such as ``postgresql``."""
        return self.backend.name

    @property
    def effective_ordering(self) -> str:
        """The configured ordering, or the strongest that the database supports.

        ``change_stream`` is reported as ``watermark``, on which it falls back: only the server
        knows whether it has change streams.
        """
        ordering = (
            self.backend.strongest_ordering(self) if self.ordering == "auto" else self.ordering
        )
        return "watermark" if ordering == "change_stream" else ordering

    @property
    def capabilities(self) -> Capabilities:
        """What the backend offers with this ordering and install mode."""
        return Capabilities.of(self, self.effective_ordering)


def _violations(journal: Journal) -> Iterator[Violation]:
    if journal.effective_layout.is_own:
        if journal.install is not None:
            yield ("install",), "must be absent: layout bridge has its own ordering columns"
        if journal.columns is not None and journal.columns.model_fields_set != {"event_type_path"}:
            yield ("columns",), "must be absent: layout bridge has fixed columns"
    else:
        yield from _layout_problems(journal, journal.effective_layout)
    if journal.message_prefix is not None:
        yield from _message_problems(journal)
    if journal.outbox_retention_ms and journal.install != "outbox":
        yield ("outbox_retention_ms",), "needs install outbox: only that has a copy table"
    if (journal.url is None) == (journal.url_file is None):
        given = "neither is given" if journal.url is None else "both are given"
        yield (), f"exactly one of url and url_file is needed, {given}"
        return
    key = ("url",) if journal.url is not None else ("url_file",)
    try:
        url = journal.last_url
    except ConfigError as error:
        is_url = ":/" in str(journal.url_file)
        yield key, "is a URL, not a path: use url" if is_url else error.what.partition(": ")[2]
        return
    if problem := url_problem(url):
        yield key, problem
    else:
        yield from journal.backend.violations(journal)


def _message_problems(journal: Journal) -> Iterator[Violation]:
    if journal.ordering != "wal" or journal.layout != "custom":
        yield ("message_prefix",), "needs `ordering: wal` and `layout: custom`"
    elif journal.message_prefix == "bridge":
        yield ("message_prefix",), "is the prefix of the relay's own messages: choose another"
    elif journal.schema_name or journal.table != journal.effective_layout.table:
        yield ("message_prefix",), "conflicts with table and schema: messages have neither"


def _layout_problems(journal: Journal, layout: Layout) -> Iterator[Violation]:
    for key in ("persistence_id", "payload"):
        if not getattr(layout, key):
            yield ("columns", key), "is required for layout custom"
    yield from _reference_problems(journal, layout)
    if layout.identity is None and journal.is_outbox_from_log:
        what = f"is required: with ordering {journal.ordering}, only it identifies an event"
        yield ("columns", "event_id"), what
    elif layout.identity is None and layout.optional_key:
        yield ("columns", "optional_key"), "needs event_id, and a table without sequence numbers"
    if journal.replaces_poller and layout.sequence_nr:
        yield ("columns", "sent"), "is for outbox tables: set `sequence_nr: false`, or remove it"
    elif layout.sent and journal.message_prefix:
        yield ("columns", "sent"), "must be false: a message has no columns"
    if layout.tags == FixedTags(()):
        yield ("columns",), "neither tags nor tags_column is given: no event would have a topic"
    if journal.install == "columns" and layout.sequence_nr is None:
        what = "columns needs a sequence_nr column: use outbox, which assigns sequence numbers"
        yield ("install",), what


def _reference_problems(journal: Journal, layout: Layout) -> Iterator[Violation]:
    if layout.sequence_nr and any(reference(name).members for name in layout.persistence_id):
        what = "must be columns, not paths; or set `sequence_nr: false` to have events numbered"
        yield ("columns", "persistence_id"), what
    if layout.binary_key and (layout.sequence_nr or any(reference(n).members for n in layout.key)):
        yield ("columns", "key_format"), "bytes needs a key without paths, and no `sequence_nr`"
    if layout.binary and reference(layout.payload).members:
        yield ("columns", "payload_format"), "must be text: the payload is a path into JSON"
    headers = [reference(name).header for name in dict.fromkeys(layout.headers)]
    if repeated := [name for name in headers if headers.count(name) > 1]:
        yield ("columns", "headers"), f"two values would become the header {repeated[0]}"
    values = [reference(name) for name in layout.references if name]
    if journal.message_prefix is None:
        if any(value.column == MESSAGE and value.members for value in values):
            yield ("columns",), 'a path from $ needs message_prefix: write column."name"'
    elif any(value.column != MESSAGE for value in values) or layout.binary:
        what = 'must all be paths such as $."id", or $ for the whole text: a message has no columns'
        yield ("columns",), what


def _names_unordered_store(data: Mapping[str, object]) -> bool:
    """Return whether a journal's unvalidated keys name a store without an order."""
    url, file = data.get("url"), data.get("url_file")
    if isinstance(file, str | Path):
        try:
            url = read_secret(Path(file))
        except ValueError:
            return False  # reported later, with the key
    return isinstance(url, str) and not backend_of(url).has_commit_order


def clean_up_problems(journal: JournalKeys) -> Iterator[str]:
    """Yield why the journal cannot have its ``delete_after_ms``."""
    if journal.delete_after_ms is not None:
        yield from table_problems(journal)
    if journal.delete_after_ms and journal.effective_layout.timestamp is None:
        yield "needs `columns.timestamp`, which gives a row's age; or set it to 0"


def marking_problems(journal: JournalKeys) -> Iterator[str]:
    """Yield why the journal cannot have its ``mark_sent``."""
    if not journal.mark_sent:
        return
    yield from table_problems(journal)
    if journal.effective_layout.sent is None:
        yield "needs `columns.sent`, which names the column of the mark"
    if journal.delete_after_ms is not None:
        yield "excludes `delete_after_ms`: a published row is either marked or deleted"
    if not journal.has_clean_up_queue:
        yield "needs `ordering: wal` or `binlog`"


def table_problems(journal: JournalKeys) -> Iterator[str]:
    """Yield why the journal's table can never be cleaned up."""
    layout = journal.effective_layout
    if layout_of(journal.layout, None).is_event_store:
        yield f"is for outbox tables: layout {journal.layout} is an event store"
    elif layout.sequence_nr is not None:
        yield (
            "is for outbox tables: with `columns.sequence_nr` this is an event store. If the "
            "application never reads its rows again, set `sequence_nr: false`"
        )
    elif journal.message_prefix or journal.has_many_tables:
        yield "needs one table: messages have none, and a table may join a pattern with older rows"
    elif layout.identity is None:
        yield "needs `columns.event_id` or `id`, by which a row is known to have been copied"
