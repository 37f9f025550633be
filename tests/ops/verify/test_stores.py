"""Content and compaction in the stores without an order, and on generic databases."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from bridge.journals.cassandra.verify import CassandraSource
from bridge.journals.dynamodb.verify import DynamodbSource
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.generic.verify import GenericSource
from bridge.journals.mongodb.verify import MongodbSource
from bridge.journals.ports.verify import VerifySource
from bridge.journals.s3.verify import S3Source
from tests.contracts.journal_subject import WIDE, JournalSubject, Reading
from tests.journals.cassandra import subject as on_cassandra
from tests.journals.dynamodb import subject as on_dynamodb
from tests.journals.generic.subject import GenericSubject, SqliteGenericSubject
from tests.journals.mongodb import subject as on_mongodb
from tests.journals.s3.subject import S3Subject
from tests.ops.verify.content_check import MAX_PAYLOAD, require_same_content
from tests.services.cassandra import CassandraServer
from tests.services.dynamodb import DynamodbServer
from tests.services.mongodb import MongodbServer
from tests.services.s3 import S3Server


def require_content(subject: JournalSubject, source: VerifySource) -> None:
    subject.commit(("a", 1), ("a", 2))
    require_same_content(source, Reading(subject, WIDE).poll())


@pytest.mark.parametrize("layout", ["bridge", "actor-ts"])
def test_mongodb(mongodb: MongodbServer, mongodb_url: str, layout: str) -> None:
    with (
        closing(on_mongodb.SUBJECTS[layout](mongodb, mongodb_url)) as subject,
        closing(MongodbSource(subject.url, subject.collection, None, MAX_PAYLOAD)) as source,
    ):
        require_content(subject, source)
        events = subject.database[subject.events]
        events.delete_many({})
        subject.database["events_meta"].insert_one({"_id": "a", "deletedTo": 2.0})
        assert dict(source.kept_from([b"a", b"b"])) == ({b"a": 3} if layout == "actor-ts" else {})
        events.insert_many([{"persistenceId": 7}, {"persistenceId": "b", "sequenceNr": 1}])
        assert [row.tags_known for row in source.rows()] == [False, False]
        assert set(source.entities()) <= {b"b"}


def test_dynamodb(dynamodb: DynamodbServer) -> None:
    with (
        closing(on_dynamodb.ActorTsSubject(dynamodb)) as subject,
        closing(DynamodbSource(subject.url, subject.table, None, MAX_PAYLOAD)) as source,
    ):
        require_content(subject, source)
        subject.compact("a", 2)
        assert dict(source.kept_from([b"a", b"b"])) == {b"a": 3}
        subject.put({**subject.table.key_of("b", 1), "tags": {"N": "1"}})
        assert [row.tags_known for row in source.rows()] == [False]
        assert b"b" in set(source.entities())


@pytest.mark.parametrize("layout", ["bridge", "actor-ts", "pekko"])
def test_cassandra(cassandra: CassandraServer, layout: str) -> None:
    url = cassandra.create_keyspace()
    with (
        closing(on_cassandra.SUBJECTS[layout](cassandra, url)) as subject,
        closing(CassandraSource(url, subject.table, None, MAX_PAYLOAD)) as source,
    ):
        require_content(subject, source)
        assert dict(source.kept_from([b"a", b"b"])) == {b"a": 1}
        if layout != "bridge":
            mark = "deleted_to" if layout == "pekko" else "max_sequence_nr"
            subject.insert("metadata", persistence_id="b", **{mark: 4})
            assert dict(source.kept_from([b"b"])) == {b"b": 5}
    cassandra.drop_keyspace(url)


def test_object_storage(object_storage: S3Server) -> None:
    with (
        closing(S3Subject(object_storage)) as subject,
        closing(S3Source(subject.url, None, MAX_PAYLOAD)) as source,
    ):
        require_content(subject, source)


@pytest.fixture
def generic(tmp_path: Path) -> Iterator[GenericSubject]:
    with closing(SqliteGenericSubject(tmp_path / "journal.db")) as subject:
        yield subject


def test_a_generic_database(generic: GenericSubject) -> None:
    generic.commit(("large", 1), ("too large", 1))
    generic.run("UPDATE bridge_events SET payload = zeroblob(10000 * length(persistence_id))")
    tables = BridgeTables(None, counted=False)
    with closing(GenericSource(generic.url, tables, None, MAX_PAYLOAD)) as source:
        require_content(generic, source)
    with closing(GenericSource(generic.url, tables, None, 60_000)) as source:
        assert [row.persistence_id for row in source.rows() if not row.content] == [b"too large"]
