"""What the keys of one journal require of each other, and the reading of its address."""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal
from urllib.parse import urlsplit

from bridge.config.secret_files import read_secret
from bridge.config.section import Breach
from bridge.errors import ConfigError
from bridge.layouts import FixedTags, Layout, TagTable

if TYPE_CHECKING:
    from bridge.config.models import Journal

__all__ = [
    "GENERIC_PREFIX",
    "Database",
    "Strategy",
    "database_of",
    "names_unordered",
    "problems",
    "read_url",
    "strategies_of",
]

Database = Literal[
    "postgresql", "mysql", "sqlite", "cassandra", "dynamodb", "mongodb", "s3", "generic"
]
Strategy = Literal["snapshot", "gaps", "wal", "binlog", "sequence", "counter", "watermark"]

_DATABASES: Final[dict[str, Database]] = {
    "postgres": "postgresql",
    "postgresql": "postgresql",
    "postgresql+psycopg": "postgresql",
    "mysql": "mysql",
    "mysql+pymysql": "mysql",
    "mariadb": "mysql",
    "mariadb+pymysql": "mysql",
    "sqlite": "sqlite",
    "sqlite+pysqlite": "sqlite",
    "cassandra": "cassandra",
    "dynamodb": "dynamodb",
    "mongodb": "mongodb",
    "mongodb+srv": "mongodb",
    "s3": "s3",
}
_NAMES: Final = {
    "postgresql": "PostgreSQL",
    "mysql": "MySQL and MariaDB",
    "sqlite": "SQLite",
    "cassandra": "Cassandra",
    "dynamodb": "DynamoDB",
    "mongodb": "MongoDB",
    "s3": "object storage",
    "generic": "a database that is read by SQLAlchemy alone",
}
_STRATEGIES: Final[dict[Database, tuple[Strategy, ...]]] = {
    "postgresql": ("snapshot", "gaps", "wal", "counter"),
    "mysql": ("gaps", "binlog", "counter"),
    "sqlite": ("sequence",),
    "cassandra": ("watermark",),
    "dynamodb": ("watermark",),
    "mongodb": ("watermark",),
    "s3": ("watermark",),
    "generic": ("gaps", "counter"),
}
_UNORDERED: Final[Mapping[Database, str]] = {
    "cassandra": "keyspace",
    "dynamodb": "table",
    "mongodb": "database",
    "s3": "prefix",
}
"""Stores without an order, into which nothing is installed, and what their url names."""
_MULTI_HOST: Final = ("postgresql", "cassandra", "mongodb")
_HOSTS: Final = re.compile(r"([^/]*//(?:[^/?#]*@)?)([^/?#]*)(.*)")
_THROUGH_BOTO3: Final = ("dynamodb", "s3")
_LAYOUTS: Final[Mapping[Database, tuple[str, ...]]] = {
    "cassandra": ("bridge", "actor-ts", "akka-cassandra", "pekko-cassandra"),
    "dynamodb": ("bridge", "actor-ts"),
    "mongodb": ("bridge", "actor-ts"),
    "s3": ("bridge",),
}
GENERIC_PREFIX: Final = "generic+"
"""Before an address: the database is read by SQLAlchemy alone, though bridge knows it better."""
_SCHEMES: Final = (
    "postgresql://user@host/database, mysql://user@host/database, mariadb://user@host/database, "
    "cassandra://user@host/keyspace, dynamodb://region/table, s3://bucket/prefix, "
    "mongodb://user@host/database or sqlite:///path/to/file"
)
_ENCODE: Final = 'percent-encode special characters of user name and password ("@" is %40)'


def database_of(url: str) -> Database:
    """Tell the kind of database from a `url` that `problems` has accepted."""
    return _DATABASES.get(_scheme(url), "generic")


def strategies_of(database: Database) -> tuple[Strategy, ...]:
    """Return the orderings that a database offers, the strongest first."""
    return _STRATEGIES[database]


def read_url(journal: "Journal") -> str:
    """Return the address of `journal`; see `Journal.read_url`."""
    if journal.url is not None:
        return _canonical(journal.url.get_secret_value())
    if journal.url_file is None:
        raise ConfigError("the journal has neither url nor url_file")
    try:
        return _canonical(read_secret(journal.url_file))
    except ValueError as error:
        raise ConfigError(f"url_file: {error}") from None


def names_unordered(data: Mapping[str, object]) -> bool:
    """Whether raw values of a journal name a store into which nothing is installed."""
    url, file = data.get("url"), data.get("url_file")
    if isinstance(file, str | Path):
        try:
            url = read_secret(Path(file))
        except ValueError:
            return False  # reported later, with the key
    return isinstance(url, str) and _DATABASES.get(_scheme(url)) in _UNORDERED


def problems(journal: "Journal") -> Iterator[Breach]:
    """Yield what does not fit together in `journal`."""
    if journal.shape is None:
        if journal.install is not None:
            yield ("install",), "must be absent: layout bridge carries its order in its own columns"
        if journal.columns is not None:
            yield ("columns",), "must be absent: layout bridge has the columns that it makes"
    else:
        yield from _shape_problems(journal, journal.shape)
    if journal.outbox_retention_ms and journal.install != "outbox":
        yield ("outbox_retention_ms",), "is for install outbox: there is no outbox otherwise"
    if (journal.url is None) == (journal.url_file is None):
        given = "neither is given" if journal.url is None else "both are given"
        yield (), f"exactly one of url and url_file is needed, {given}"
        return
    key = ("url",) if journal.url is not None else ("url_file",)
    try:
        url = read_url(journal)
    except ConfigError as error:
        is_url = ":/" in str(journal.url_file)
        yield key, "is a URL, not a path: use url" if is_url else error.what.partition(": ")[2]
        return
    fault = _url_fault(url)
    if fault is not None:
        yield key, fault
    else:
        yield from _database_problems(journal, database_of(url))


def _database_problems(journal: "Journal", database: Database) -> Iterator[Breach]:
    streams = ("change_stream",) if database == "mongodb" else ()
    name, strategies = _NAMES[database], (*streams, *strategies_of(database))
    if journal.ordering not in ("auto", *strategies):
        possible = " or ".join(("auto", *strategies))
        yield ("ordering",), f"{journal.ordering} is not possible on {name}: use {possible}"
    yield from _side_table_problems(journal, database)
    renamed = journal.layout == "bridge" and journal.table != "bridge_events"
    if renamed and database not in _THROUGH_BOTO3:  # those have a rule of their own
        yield ("table",), f"must be bridge_events on {name}: applications write there"
    if database in _UNORDERED:
        yield from _unordered_problems(journal, database)
        return
    if journal.watermark != type(journal.watermark)():
        yield ("watermark",), f"{name} has an order of its own: remove it"
    if journal.ordering == "counter":
        yield from _counter_problems(journal)
        return
    if journal.shape and database not in journal.shape.databases:
        yield ("layout",), f"{journal.layout} is not read on {name} by this version"
    if database == "postgresql":
        yield from _postgres_problems(journal)
        return
    if database != "generic":
        yield from _plain_problems(journal, name)
    if journal.standbys:
        yield ("durability",), f"{name} has no standbys that bridge knows of: use flushed"


def _side_table_problems(journal: "Journal", database: Database) -> Iterator[Breach]:
    places = {"metadata_table": ("cassandra", "mongodb"), "index_table": ("cassandra",)}
    for key, databases in places.items():
        if getattr(journal, key) and not (journal.shape and database in databases):
            yield (key,), f"must be absent: layout {journal.layout} has none on {_NAMES[database]}"
    renamed = journal.shape is not None and journal.table != journal.shape.table
    if renamed and database in places["metadata_table"] and journal.metadata_table is None:
        what = "is required when table is given: the usual one may be another journal's"
        yield ("metadata_table",), what


def _counter_problems(journal: "Journal") -> Iterator[Breach]:
    if journal.shape:
        yield ("ordering",), "counter needs layout bridge: writers take ids from the counter"
    if journal.standbys:
        yield ("durability",), "standbys are not waited for with ordering counter: use flushed"


def _plain_problems(journal: "Journal", name: str) -> Iterator[Breach]:
    """What MySQL, MariaDB and SQLite do not have."""
    is_mysql = database_of(read_url(journal)) == "mysql"
    if journal.shape and journal.shape.sequence_nr is None and not is_mysql:
        yield ("columns", "sequence_nr"), f"is required on {name}"
    if journal.shape and is_mysql:
        if len(journal.shape.persistence_id) > 1:
            yield ("columns", "persistence_id"), f"must be one column on {name}"
        if journal.shape.sequence_nr and journal.shape.timestamp is None:
            yield ("columns", "timestamp"), f"is required on {name}"
    if journal.ordering == "binlog":
        if journal.layout not in ("bridge", "actor-ts"):
            yield ("ordering",), f"binlog does not read layout {journal.layout}: use auto"
        elif journal.columns is not None:
            yield ("columns",), "must be absent: ordering binlog reads the columns of actor-ts only"
        if journal.install is not None:
            yield ("install",), "must be absent: ordering binlog adds nothing to the table"
    elif journal.shape and journal.install is None:
        yield ("install",), f"none is not possible on {name}: use outbox"
    elif journal.install == "columns":
        yield ("install",), f"columns is not possible on {name}: use outbox"
    if journal.schema_name is not None:
        yield ("schema",), f"{name} has no schemas: remove it, the url names all that is needed"


def _unordered_problems(journal: "Journal", database: Database) -> Iterator[Breach]:
    name, holder = _NAMES[database], _UNORDERED[database]
    if journal.install is not None:
        yield ("install",), f"must be absent: nothing is installed into {name}"
    if journal.start == "now":
        yield ("start",), f"now is not possible on {name}: no order says what was there before"
    if journal.schema_name is not None:
        yield ("schema",), f"{name} has no schemas: remove it, the url names the {holder}"
    if journal.standbys:
        yield (
            ("durability",),
            f"standbys are not counted on {name}, a majority is asked: use flushed",
        )
    usual_table = journal.shape.table if journal.shape else "bridge_events"
    if database in _THROUGH_BOTO3 and journal.table != usual_table:
        yield ("table",), f"must be absent: the url names the {holder}"
    layouts = _LAYOUTS[database]
    if journal.layout not in layouts:
        yield ("layout",), f"{journal.layout} is not read on {name}: use {' or '.join(layouts)}"
    if journal.columns is not None:
        yield ("columns",), f"must be absent: columns in {name} are those of the layout"
    usual = type(journal.watermark)().partition_size
    if database != "cassandra" and journal.watermark.partition_size != usual:
        yield ("watermark", "partition_size"), f"{name} has no partitions of entities: remove it"


def _shape_problems(journal: "Journal", shape: Layout) -> Iterator[Breach]:
    for key in ("persistence_id", "payload"):
        if not getattr(shape, key):
            yield ("columns", key), "is required for layout custom"
    if shape.tags == FixedTags(()):
        yield ("columns",), "neither tags nor tags_column is given: no event would have a topic"
    if journal.install == "columns" and shape.sequence_nr is None:
        what = "columns needs numbers, which the events do not have: use outbox, which numbers them"
        yield ("install",), what


def _postgres_problems(journal: "Journal") -> Iterator[Breach]:
    shape = journal.shape
    if shape is None:
        return
    if journal.install is not None:
        if journal.ordering == "gaps":
            yield ("ordering",), "gaps reads the table by its own ids: it needs install none"
        if journal.ordering == "wal":
            yield ("install",), "must be none: ordering wal adds nothing to the table"
    elif journal.ordering == "wal":
        if shape.sequence_nr is None or isinstance(shape.tags, TagTable):
            what = "wal needs numbers and tags in the journal's own table: use install outbox"
            yield ("ordering",), what
    elif journal.ordering == "snapshot":
        yield ("install",), "none leaves no order to ordering snapshot: use outbox"
    elif shape.id is None or shape.sequence_nr is None:
        yield ("install",), "none needs a table with numbers and a rising id: use outbox"
    elif not shape.id_at_insert:
        what = f"none is not safe, for {journal.layout} may take ids long before it uses them"
        yield ("install",), f"{what}; use outbox"


def _canonical(url: str) -> str:
    """Spell the scheme as every driver takes it: lower case, and PostgreSQL's in full."""
    scheme, separator, rest = url.partition("://")
    if not separator:
        return url
    return f"{'postgresql' if scheme.lower() == 'postgres' else scheme.lower()}://{rest}"


def _scheme(url: str) -> str:
    return url.partition("://")[0].lower()


def _url_fault(url: str) -> str | None:
    """Say what is wrong with an address, without quoting any of it but a known-harmless part."""
    if not url:
        return f"is empty; expected {_SCHEMES}"
    if url.startswith(("/", "./")):
        return "is a path, not a URL: use url_file for a file that holds the URL, or sqlite:///PATH"
    if "://" not in url or (_scheme(url) not in _DATABASES and not _is_generic(url)):
        return f"is not an address of a supported database; expected {_SCHEMES}"
    if re.search(r"[\s\x00-\x1f]", url):
        return f"holds white space: {_ENCODE}"
    if database_of(url) == "generic":
        return None  # its driver knows what belongs there
    if database_of(url) == "sqlite":
        return _sqlite_fault(url)
    return _server_fault(url)


def _is_generic(url: str) -> bool:
    """Whether SQLAlchemy has a dialect for the address, or for what follows the prefix."""
    if _scheme(url).partition("+")[0] in _DATABASES:
        return False  # a driver that bridge cannot use
    from sqlalchemy.engine import make_url  # noqa: PLC0415 - for these alone
    from sqlalchemy.exc import SQLAlchemyError  # noqa: PLC0415

    try:
        make_url(url.removeprefix(GENERIC_PREFIX)).get_dialect()
    except (SQLAlchemyError, ImportError, ValueError):
        return False
    return True


def _sqlite_fault(url: str) -> str | None:
    file = url.partition(":///")[2].partition("?")[0]
    if not file or file == ":memory:" or "mode=memory" in url:
        return "must name a file (sqlite:///path/to/file): memory is not shared between processes"
    return None


def _server_fault(url: str) -> str | None:
    head, hosts, tail = _HOSTS.split(url, maxsplit=1)[1:4]
    try:
        parts, *others = (urlsplit(head + host + tail) for host in hosts.split(","))
        ports = [one.port for one in (parts, *others)]
    except ValueError:
        return f"has no number as port: {_ENCODE}"
    if others and database_of(url) not in _MULTI_HOST:
        return f"names several hosts, but {_NAMES[database_of(url)]} can only be given one"
    # libpq would refuse it too, but with the password in its message.
    if database_of(url) == "postgresql" and re.search("%(00|(?![0-9A-Fa-f]{2}))", url):
        return f'holds a "%" that starts no valid escape (write %25): {_ENCODE}'
    if database_of(url) == "cassandra" and any(ports[:-1]):
        return "has a port before the last host: all hosts share one, as in host,host:port"
    if database_of(url) in _THROUGH_BOTO3 and "@" in url:
        return "holds credentials: they are found as the AWS CLI finds them, never in the address"
    rest = parts.path + parts.query + parts.fragment
    if parts.netloc.count("@") > 1 or "@" in rest or parts.fragment:
        return f'holds "@", "/", "?" or "#" where none can be: {_ENCODE}'
    if not parts.path.strip("/"):
        return f"names no {_UNORDERED.get(database_of(url), 'database')}; expected {_SCHEMES}"
    return None
