"""Three nodes of Cassandra, each with a replica, that are killed and frozen under a relay."""

from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch
from urllib.parse import urlsplit

import pytest
from cassandra.cluster import EXEC_PROFILE_DEFAULT

from bridge.errors import UnavailableError
from bridge.writer import SequenceConflictError
from tests.hostile.relays import Relay
from tests.integration.cassandra_load import CASSANDRA, CassandraLoad
from tests.integration.stage import Stage, rows
from tests.services import KafkaBroker, resolve_cassandra
from tests.services.cassandra import CassandraServer, driver
from tests.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1_200)]

_LIMIT_S = 180.0


@pytest.fixture(scope="module")
def nodes() -> Iterator[CassandraServer]:
    with resolve_cassandra(disposable=True).start(3, durable=True) as cluster:
        yield cluster


@pytest.fixture
def stage(nodes: CassandraServer, kafka: KafkaBroker, app: str, tmp_path: Path) -> Stage:
    """The relay is configured with the first node only; the driver discovers the others."""
    url = nodes.create_keyspace().replace(",127.0.0.2,127.0.0.3", "")
    return Stage(tmp_path, url, kafka.bootstrap_servers, app, target=CASSANDRA)


def _flows(stage: Stage, relay: Relay, load: CassandraLoad) -> None:
    """Wait until events written from now on are published."""
    enough = load.committed + 30
    wait_until(lambda: load.committed >= enough, _LIMIT_S, "events are written")
    wait_until(lambda: len(stage.records()) >= 2 * enough, _LIMIT_S, "they are in both topics")
    relay.check_alive()


def test_events_flow_while_a_quorum_lives_and_none_is_lost_when_it_does_not(
    stage: Stage, nodes: CassandraServer
) -> None:
    with stage.relay() as relay:
        with CassandraLoad(stage.url) as load:
            _flows(stage, relay, load)
            with nodes.paused(2):
                _flows(stage, relay, load)
            nodes.kill(1)
            _flows(stage, relay, load)
            before = relay.printed().count("Cassandra:")
            with nodes.paused(2):
                wait_until(lambda: relay.printed().count("Cassandra:") > before, _LIMIT_S, "a word")
            _flows(stage, relay, load)
            nodes.start()
            _flows(stage, relay, load)
        stage.wait_for(stage.stored(), _LIMIT_S)
    stage.bridge.run("relay", "--until-caught-up", timeout_s=_LIMIT_S)
    stage.judge()
    stage.bridge.verify()


def test_an_append_that_failed_for_its_writer_and_was_applied_is_delivered_once(
    stage: Stage, nodes: CassandraServer
) -> None:
    """It is in no index, and its entity never writes again."""
    first, second = rows("p", 2)
    with stage.relay(), driver(stage.url) as cluster:
        session = cluster.connect(urlsplit(stage.url).path[1:])
        CASSANDRA.append(session, [first])
        stage.wait_for([first], _LIMIT_S)
        profile = session.get_execution_profile(EXEC_PROFILE_DEFAULT)
        # Briefly: nodes drop requests that have been queued for long.
        impatient = patch.object(profile, "request_timeout", 0.2)

        def fails_and_is_stored() -> bool:
            with impatient, nodes.paused(), pytest.raises(UnavailableError):
                CASSANDRA.append(session, [second])
            return second in stage.stored()

        # Cassandra may also discard an append that timed out, so repeat it.
        wait_until(fails_and_is_stored, _LIMIT_S, "the nodes apply what they were sent")
        stage.wait_for([second], _LIMIT_S)
        with pytest.raises(SequenceConflictError):
            CASSANDRA.append(session, [second])
    stage.bridge.run("relay", "--until-caught-up", timeout_s=_LIMIT_S)
    stage.judge([first, second])
