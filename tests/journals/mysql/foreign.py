"""Journal tables of other frameworks on MariaDB and MySQL."""

from tests.journals.foreign_layouts import ForeignLayout

__all__ = ["DEBEZIUM", "LAYOUTS", "PEKKO"]

DEBEZIUM = ForeignLayout(
    "debezium-outbox",
    (
        "CREATE TABLE outbox (id BINARY(16) NOT NULL, aggregatetype VARCHAR(255)"
        " NOT NULL, aggregateid VARCHAR(255) NOT NULL, type VARCHAR(255) NOT NULL, payload JSON)",
    ),
    (
        "INSERT INTO outbox VALUES (x'8f14e45fceea167a5a36dedd4bea2543', 'order',"
        " %(pid)s, %(type)s, %(text)s)",
    ),
    tags=("order",),
    timed=False,
    numbered=False,
    metadata=(("id", "8f14e45f-ceea-167a-5a36-dedd4bea2543"),),
    ways=("outbox",),
)

_EVENT_JOURNAL = (
    "CREATE TABLE event_journal (ordering SERIAL, deleted BOOLEAN DEFAULT false NOT NULL,"
    " persistence_id VARCHAR(255) NOT NULL, sequence_number BIGINT NOT NULL, writer TEXT NOT NULL,"
    " write_timestamp BIGINT NOT NULL, adapter_manifest TEXT NOT NULL, event_payload LONGBLOB"
    " NOT NULL, event_ser_id INTEGER NOT NULL, event_ser_manifest TEXT NOT NULL, meta_payload BLOB,"
    " meta_ser_id INTEGER, meta_ser_manifest TEXT, PRIMARY KEY (persistence_id, sequence_number))"
)
_INSERT = (
    "INSERT INTO event_journal (persistence_id, sequence_number, writer, write_timestamp,"
    " adapter_manifest, event_ser_id, event_ser_manifest, event_payload)"
    " VALUES (%(pid)s, %(nr)s, 'w', %(ms)s, '', 17, %(type)s, %(payload)s)"
)
_TAGS = "JSON_TABLE(%(tags)s, '$[*]' COLUMNS (tag VARCHAR(255) PATH '$')) AS tags"

PEKKO = ForeignLayout(
    "pekko-jdbc",
    (
        _EVENT_JOURNAL,
        "CREATE TABLE event_tag (event_id BIGINT UNSIGNED NOT NULL, tag VARCHAR(255) NOT NULL,"
        " PRIMARY KEY (event_id, tag), FOREIGN KEY (event_id) REFERENCES event_journal (ordering)"
        " ON DELETE CASCADE)",
    ),
    (_INSERT, f"INSERT INTO event_tag SELECT LAST_INSERT_ID(), tag FROM {_TAGS}"),
    metadata=(("event_ser_id", "17"),),
    ways=("outbox",),
)
AKKA = ForeignLayout(
    "akka-jdbc",
    (
        _EVENT_JOURNAL,
        "CREATE TABLE event_tag (persistence_id VARCHAR(255) NOT NULL, sequence_number BIGINT"
        " NOT NULL, tag VARCHAR(255) NOT NULL, PRIMARY KEY (persistence_id, sequence_number, tag),"
        " FOREIGN KEY (persistence_id, sequence_number) REFERENCES event_journal (persistence_id,"
        " sequence_number) ON DELETE CASCADE)",
    ),
    (_INSERT, f"INSERT INTO event_tag SELECT %(pid)s, %(nr)s, tag FROM {_TAGS}"),
    metadata=PEKKO.metadata,
    ways=("outbox",),
)

LAYOUTS = (DEBEZIUM, PEKKO, AKKA)
