"""A relay's memory, threads, descriptors and connections stay level while it reconnects."""

from contextlib import closing

import pytest

from tests.chaos.faults import drop_connections
from tests.hostile.mysql import MYSQL_BRIDGE, MYSQL_BRIDGE_BINLOG
from tests.hostile.targets import BRIDGE, BRIDGE_WAL
from tests.integration.proxy import Proxy
from tests.integration.stage import rows
from tests.soak.relays import watched_relay
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(1_800)

_LIMIT_S = 120
_SLOW = pytest.mark.slow
_LONG, _SHORT = 500, 24


def _append(relay, number):
    events, target = rows("a", 1, start=number), relay.stage.target
    with closing(target.connect(relay.stage.url)) as connection:
        target.append(connection, events)
    return events[0].id


def _deliver(relay, number):
    event = _append(relay, number)

    def arrived():
        relay.process.check_alive()
        return event in relay.deliveries.arrivals_s

    wait_until(arrived, _LIMIT_S, f"event {number} arrives")


def _finish(relay, number):
    _deliver(relay, number)
    relay.stage.judge()
    print(relay.summary(), *relay.samples[:: len(relay.samples) // 12 or 1], sep="\n")
    relay.require_level()


def _reconnect(server, relay, times):
    _deliver(relay, 1)
    for number in range(1, times + 1):
        before = relay.logged("recovered")
        drop_connections(server)
        _append(relay, number + 1)
        wait_until(lambda n=before: relay.logged("recovered") > n, _LIMIT_S, "a reconnect")
        relay.sample()
    _finish(relay, times + 2)


@_SLOW
@pytest.mark.parametrize("target", [BRIDGE, BRIDGE_WAL], ids=["snapshot", "wal"])
def test_to_postgres(target, postgres, database_url, kafka, app, tmp_path):
    with watched_relay(tmp_path, target, database_url, app, kafka.bootstrap_servers) as relay:
        _reconnect(postgres, relay, _LONG)


@pytest.mark.parametrize(
    ("target", "times"),
    [
        pytest.param(MYSQL_BRIDGE, _LONG, marks=_SLOW, id="gaps-long"),
        pytest.param(MYSQL_BRIDGE_BINLOG, _LONG, marks=_SLOW, id="binlog-long"),
        pytest.param(MYSQL_BRIDGE_BINLOG, _SHORT, id="binlog-short"),
    ],
)
def test_to_mysql(target, times, logging_mysql, logged_url, kafka, app, tmp_path):
    with watched_relay(tmp_path, target, logged_url, app, kafka.bootstrap_servers) as relay:
        _reconnect(logging_mysql, relay, times)


@_SLOW
def test_to_the_brokers(database_url, kafka, app, tmp_path):
    brokers = kafka.bootstrap_servers
    with (
        Proxy(brokers) as proxy,
        watched_relay(tmp_path, BRIDGE, database_url, app, brokers, proxy.address) as relay,
    ):
        _deliver(relay, 1)
        for number in range(1, _LONG + 1):
            proxy.cut_connections()
            _deliver(relay, number + 1)
            relay.sample()
        print(f"{proxy.accepted} connections")
        _finish(relay, _LONG + 2)
