"""Journals that other frameworks are writing: attached, relayed and detached under load."""

from collections import Counter
from contextlib import closing
from pathlib import Path

import pytest

from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge, Relay, write_config
from tests.integration.frameworks import (
    EventsourcingWriter,
    FrameworkWriter,
    PekkoCassandraWriter,
    PekkoWriter,
)
from tests.journals.dumps import schema_dump
from tests.services import KafkaBroker
from tests.waiting import wait_until

_LIMIT_S = 120.0


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "make", [EventsourcingWriter, pytest.param(PekkoWriter, marks=pytest.mark.slow)]
)
def test_a_running_framework_notices_nothing_and_loses_nothing(
    make: type[FrameworkWriter],
    tmp_path: Path,
    database_url: str,
    kafka: KafkaBroker,
    app: str,
) -> None:
    writer = make(database_url)
    writer.create_tables()
    found = schema_dump(database_url)
    bridge = _bridge(writer, tmp_path, kafka, app)
    try:
        writer.start()
        _wait_for_more(writer)
        bridge.run("init", timeout_s=_LIMIT_S)  # its own lock timeout is half of that
        backfill = 2 * len(writer.written) + 100  # a commit marker may follow each record
        reader = TopicReader(kafka.bootstrap_servers, f"{app}.")
        with Relay(bridge, "relay") as relay:
            topic = f"{app}.{writer.tags[0]}"
            wait_until(lambda: reader.log_length(topic, 1) > backfill, _LIMIT_S, "the history")
            writer.compact()
            _wait_for_more(writer)
            assert relay.terminate() == 0
        _wait_for_more(writer)  # the relay has not yet seen the rows deleted now
        writer.stop()
        bridge.run("relay", "--until-caught-up")
        _require_whole(writer, reader)
        bridge.verify()

        writer.start()
        _wait_for_more(writer)
        bridge.run("uninstall", timeout_s=_LIMIT_S)
        _wait_for_more(writer)
        writer.stop()
    finally:
        writer.close()
    assert schema_dump(database_url) == found


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_what_pekko_writes_to_cassandra_arrives_whole(
    tmp_path: Path, cassandra_url: str, kafka: KafkaBroker, app: str
) -> None:
    reader = TopicReader(kafka.bootstrap_servers, f"{app}.")
    with closing(PekkoCassandraWriter(cassandra_url)) as writer:
        bridge = _bridge(writer, tmp_path, kafka, app)
        writer.start()
        _wait_for_more(writer)
        bridge.run("init")
        bridge.run("check", "--connect")
        with Relay(bridge):
            wait_until(lambda: reader.log_length(f"{app}.orders", 1), _LIMIT_S, "records")
            _wait_for_more(writer)
        writer.stop()
    bridge.run("relay", "--until-caught-up", timeout_s=_LIMIT_S)
    _require_whole(writer, reader)
    assert bridge.verify()["rows"] == len(writer.written)
    string_serializer = b"20"
    assert {dict(record.headers)["event_ser_id"] for record in reader.read()} == {string_serializer}


def _bridge(writer: FrameworkWriter, folder: Path, kafka: KafkaBroker, app: str) -> Bridge:
    bridge = Bridge(folder / "bridge.yaml", folder / "relay.log")
    write_config(
        bridge.config,
        app=app,
        bootstrap_servers=kafka.bootstrap_servers,
        journal={"url": writer.url, **writer.journal},
        partitions=1,
    )
    return bridge


def _wait_for_more(writer: FrameworkWriter) -> None:
    enough = len(writer.written) + 100
    wait_until(lambda: len(writer.written) >= enough, _LIMIT_S, "100 events more")


def _require_whole(writer: FrameworkWriter, reader: TopicReader) -> None:
    """Each event is in the topic of each of its tags once, in the order of its entity."""
    numbers: dict[tuple[str, bytes | None], list[int]] = {}
    for record in reader.read():
        headers = dict(record.headers)
        number = int(headers["ce_sequence"] or b"")
        numbers.setdefault((record.topic, record.key), []).append(number)
        assert record.value == writer.written[(record.key or b"").decode(), number]
    assert all(found == sorted(found) for found in numbers.values())
    found = Counter(key for (_, key), of_one in numbers.items() for _ in of_one)
    expected = Counter(pid.encode() for pid, _ in writer.written for _ in writer.tags)
    assert found == expected
    assert all(len(set(of_one)) == len(of_one) for of_one in numbers.values())
