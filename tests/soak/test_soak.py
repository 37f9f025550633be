"""The short form of `make soak`, and its verdict."""

from xml.etree import ElementTree

import pytest

from tests.hostile.targets import BRIDGE_WAL
from tests.integration.proxy import Proxy
from tests.soak.levels import Level, rises
from tests.soak.outages import outages_of_database, outages_of_proxy
from tests.soak.running import Soak
from tests.soak.usage import SLACK, Usage, growth


@pytest.mark.timeout(420)
def test_a_short_run_loses_nothing_and_stays_level(private_postgres, kafka, app, tmp_path):
    server, chart = private_postgres(), tmp_path / "soak.svg"
    journals = [(BRIDGE_WAL, server.create_database())]
    with Proxy(kafka.bootstrap_servers) as proxy:
        outages = {**outages_of_database("PostgreSQL", server), **outages_of_proxy(proxy)}
        brokers = (kafka.bootstrap_servers, proxy.address)
        Soak(tmp_path, journals, *brokers, outages, 0.2, chart, app=app).run(lambda n: n >= 8)
    lines = ElementTree.parse(chart).findall("{*}polyline")
    assert len(lines) == len(Usage._fields)
    assert all(line.get("points") for line in lines)


@pytest.mark.parametrize("resource", Usage._fields)
def test_steady_growth_fails_a_run_and_peaks_and_dips_do_not(resource):
    level, slack = Usage(100, 30, 60, 10), getattr(SLACK, resource)

    def samples(extra):
        return [level._replace(**{resource: getattr(level, resource) + one}) for one in extra]

    [found] = growth(samples(n * slack / 8 for n in range(20)))
    assert found.startswith(f"{resource} grew")
    assert growth(samples(n % 2 * n * slack for n in range(20))) == []
    assert growth(samples(0 if n == 6 else 2 * slack for n in range(20))) == []


@pytest.mark.parametrize("figure", Level._fields)
def test_a_figure_that_keeps_rising_fails_the_steady_run_and_a_sawtooth_does_not(figure):
    level = Level(300_000, 100, 30, 100, 250)

    def samples(factors):
        return [level._replace(**{figure: getattr(level, figure) * one}) for one in factors]

    [found] = rises(samples(1 + n / 10 for n in range(20)))
    assert found.startswith(f"{figure} rose")
    assert rises(samples(1 + n % 5 for n in range(20))) == []
