"""Configuration rules that several backends use."""

from collections.abc import Iterator
from typing import Final

from bridge.config.backends.model import Backend
from bridge.config.journal_keys import JournalKeys, Watermark
from bridge.config.section import Violation
from bridge.config.values import Standbys
from bridge.drivers.url_parts import UrlParts
from bridge.layouts import BRIDGE

__all__ = [
    "PERCENT_ENCODE",
    "no_schema",
    "no_standbys",
    "outbox_only",
    "server_url_problem",
    "sql_rules",
    "unordered_rules",
]

PERCENT_ENCODE: Final = 'percent-encode special characters of user name and password ("@" is %40)'


def server_url_problem(
    url: str, backend: Backend, *, path: str = "database", multi_host: bool = False
) -> str | None:
    """Check a URL of the form ``scheme://user@host:port/path``; `path` names its last part."""
    try:
        parts = UrlParts(url)
        ports, has_stray_delimiter = parts.ports, parts.has_stray_delimiter
    except ValueError:
        return f"has a port that is not a number: {PERCENT_ENCODE}"
    if len(ports) > 1 and not multi_host:
        return f"names several hosts, but {backend.title} can only be given one"
    if has_stray_delimiter:
        return f'contains "@", "/", "?" or "#" where none is allowed: {PERCENT_ENCODE}'
    if not parts.name:
        return f"names no {path}; expected {backend.example_url}"
    return None


def sql_rules(journal: JournalKeys, backend: Backend) -> Iterator[Violation]:
    """Yield the violations that are the same on every SQL database."""
    yield from _own_table(journal, backend)
    if journal.watermark != Watermark():
        yield ("watermark",), f"{backend.title} has an order of its own: remove it"
    if journal.ordering == "counter":
        if not journal.effective_layout.is_own:
            yield ("ordering",), "counter needs layout bridge: writers take ids from the counter"
        if isinstance(journal.durability, Standbys):
            yield ("durability",), "standbys are not waited for with ordering counter: use flushed"


def outbox_only(journal: JournalKeys, backend: Backend) -> Iterator[Violation]:
    """Require ``install: outbox`` for a third-party layout."""
    if not journal.effective_layout.is_own and journal.install != "outbox":
        given = journal.install or "none"
        yield ("install",), f"{given} is not possible on {backend.title}: use outbox"


def no_schema(
    journal: JournalKeys, backend: Backend, path: str = "database"
) -> Iterator[Violation]:
    """Refuse the key ``schema``."""
    if journal.schema_name is not None:
        yield ("schema",), f"{backend.title} has no schemas: remove it, the url names the {path}"


def no_standbys(journal: JournalKeys, backend: Backend) -> Iterator[Violation]:
    """Refuse ``durability: {standbys: N}``."""
    if isinstance(journal.durability, Standbys):
        yield ("durability",), f"bridge cannot wait for standbys on {backend.title}: use flushed"


def unordered_rules(
    journal: JournalKeys,
    backend: Backend,
    *,
    path: str,
    table_in_url: bool = False,
    partitioned: bool = False,
) -> Iterator[Violation]:
    """Yield the violations for a store without an order, into which nothing is installed.

    Args:
        path: the noun for the URL's path, such as keyspace.
        table_in_url: the URL names the table, so that the key ``table`` has no meaning.
        partitioned: a layout may split an entity's events by ``watermark.partition_size``.
    """
    title = backend.title
    if not table_in_url:
        yield from _own_table(journal, backend)
    elif journal.table != journal.effective_layout.table:
        yield ("table",), f"must be absent: the url names the {path}"
    if journal.effective_layout.placed:
        yield ("records",), f"can place only the payload: {title} has no columns to read"
    if journal.install is not None:
        yield ("install",), f"must be absent: nothing is installed into {title}"
    if journal.start == "now":
        yield ("start",), f"now is not possible on {title}: it has no commit order"
    yield from no_schema(journal, backend, path)
    if isinstance(journal.durability, Standbys):
        yield (
            ("durability",),
            f"standbys are not counted on {title}, reads use a quorum: use flushed",
        )
    if journal.columns is not None:
        yield ("columns",), f"must be absent: columns in {title} are those of the layout"
    if not partitioned and journal.watermark.partition_size != Watermark().partition_size:
        yield ("watermark", "partition_size"), f"{title} has no partitions of entities: remove it"


def _own_table(journal: JournalKeys, backend: Backend) -> Iterator[Violation]:
    if journal.layout == "bridge" and journal.table != BRIDGE.table:
        yield ("table",), f"must be {BRIDGE.table} on {backend.title}: applications write there"
