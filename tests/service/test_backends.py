"""Every kind of journal is reachable, fit and has its lag measured."""

from contextlib import closing

import pytest
from sqlalchemy import create_engine

from bridge.config import load_config
from bridge.service.journal_checks import JournalProbe, LagMeter
from bridge.writer import Event, append
from tests.hostile.relays import Bridge, write_config
from tests.hostile.stores import Store, cassandra_store
from tests.hostile.targets import GENERIC
from tests.journals.cassandra.subject import BridgeSubject as CassandraSubject
from tests.journals.dynamodb.subject import BridgeSubject as DynamodbSubject
from tests.journals.mongodb.subject import BridgeSubject as MongodbSubject
from tests.journals.s3.subject import S3Subject


@pytest.fixture
def measure(kafka, app, tmp_path):
    """Measures a journal before and after three events are published."""

    def run(journal, write):
        bridge = Bridge(tmp_path / "bridge.yaml", tmp_path / "relay.log")
        servers = kafka.bootstrap_servers
        write_config(
            bridge.config, app=app, bootstrap_servers=servers, journal=journal, partitions=1
        )
        bridge.call("init")
        config = load_config(bridge.config, {})
        write()

        def lag():
            meter = LagMeter(lambda: config, "orders", lambda: {0: None}, lambda _: None)
            return meter.measure()[0]

        with closing(JournalProbe(config, "orders", lambda: False)) as contact:
            assert contact.measure().unfit is None
            before = lag()
            bridge.run("relay", "--until-caught-up")
            after = lag()
            assert (before.lag.rows, after.lag.rows) == (3, 0)
            assert before.seconds > after.seconds == 0
            return contact.measure()

    return run


def _appending(url):
    def write():
        engine = create_engine(url)
        events = [Event(type="Placed", payload={}, tags=["orders"])] * 3
        with engine.begin() as connection:
            append(connection, "order-1", events, expected_sequence_nr=0)
        engine.dispose()

    return write


@pytest.mark.parametrize("ordering", ["snapshot", "wal", "generic"])
def test_postgresql(measure, database_url, ordering):
    journal = {"url": database_url, "layout": "bridge", "ordering": ordering}
    if ordering == "generic":
        journal = {"url": GENERIC.address(database_url), **GENERIC.journal}
    facts = measure(journal, _appending(database_url))
    assert (facts.kept_log is not None) is (ordering == "wal")


@pytest.mark.parametrize("ordering", ["gaps", "binlog"])
def test_mysql(measure, logged_url, ordering):
    journal = {"url": logged_url, "layout": "bridge", "ordering": ordering}
    assert measure(journal, _appending(f"mysql+pymysql://{logged_url.partition('://')[2]}"))


def test_sqlite(measure, tmp_path):
    (tmp_path / "journal.db").touch()
    url = f"sqlite:///{tmp_path / 'journal.db'}"
    assert measure({"url": url, "layout": "bridge"}, _appending(url)).blockers == []


def _measure_store(measure, store):
    def write():
        writer = store.subject.begin()
        for number in (1, 2, 3):
            writer.append("order-1", number)
        writer.commit()

    return measure(store.journal({"eventual_consistency_delay_ms": 10}), write)


def test_cassandra(measure, cassandra, cassandra_url):
    with closing(CassandraSubject(cassandra, cassandra_url)) as subject:
        assert _measure_store(measure, cassandra_store(subject)).blockers == []


def test_mongodb(measure, mongodb, mongodb_url):
    subject = MongodbSubject(mongodb, mongodb_url)
    assert _measure_store(measure, Store(subject, subject.url, "bridge")).blockers == []


def test_dynamodb(measure, dynamodb):
    subject = DynamodbSubject(dynamodb)
    assert _measure_store(measure, Store(subject, subject.url, "bridge")).blockers == []


def test_object_storage(measure, s3):
    with closing(S3Subject(s3)) as subject:
        assert _measure_store(measure, Store(subject, subject.url, "bridge")).blockers == []
