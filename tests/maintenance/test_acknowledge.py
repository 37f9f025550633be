"""An operator can clear what routine work or a real bypass has left in `bridge status`."""

import pytest

from tests.integration.poller import url_of
from tests.maintenance.operations import exchange_partition
from tests.maintenance.site import Site

pytestmark = pytest.mark.slow


def _site(request, product, **options):
    folder, kafka, app = map(request.getfixturevalue, ("tmp_path", "kafka", "app"))
    url = url_of(request, product)
    site = Site(
        folder, url, kafka.bootstrap_servers, app, shape="store", partitioned=True, **options
    )
    site.configure(**site.journal)
    site.bridge.call("init")
    site.drain()
    return site


def _bypass_the_trigger(site, n):
    row = f"INSERT INTO t{n} VALUES ('x', {n}, {n}, '', '{{\"n\": {n}}}', '203{n}-01-01')"
    if site.is_postgres:
        attach = f"ALTER TABLE journal ATTACH PARTITION t{n} FOR VALUES IN ({n})"
        site.sql(f"CREATE TABLE t{n} (LIKE journal)", row, attach)
    else:
        site.administer(
            f"ALTER TABLE journal ADD PARTITION (PARTITION p{n} VALUES LESS THAN ({n + 1}))",
            f"CREATE TABLE t{n} LIKE journal",
            f"ALTER TABLE t{n} REMOVE PARTITIONING",
            row,
            f"ALTER TABLE journal EXCHANGE PARTITION p{n} WITH TABLE t{n}",
        )


@pytest.mark.usefixtures("kafka")
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_the_hint_publishes_bypassed_rows_and_clears_their_count(request, product):
    site = _site(request, product, log=False)
    for n in (2, 3):
        _bypass_the_trigger(site, n)
        assert "1 row bypassed" in site.bridge.end_of_call("status").out
        checked = site.bridge.end_of_call("check", "--connect").out
        assert "`bridge acknowledge bypassed_rows`" in checked  # closes no other report
        acknowledge = ["acknowledge", "bypassed_rows"]
        for command in (["init"], ["cursors", "reanchor", "--yes"], acknowledge, ["status"]):
            site.bridge.call(*command)
    assert site.values()["x"] == [2, 3]


@pytest.mark.usefixtures("kafka")
def test_rows_are_not_acknowledged_before_a_repair_has_looked_for_them(request):
    site = _site(request, "postgresql", log=False)
    site.sql("ALTER TABLE journal DISABLE TRIGGER ALL")
    site.append(1)
    refused = site.bridge.end_of_call("acknowledge")
    assert (refused.code, "bridge init" in refused.err) == (3, True), refused


@pytest.mark.usefixtures("kafka")
def test_the_exchange_of_a_partition_in_use_is_reported_until_it_is_acknowledged(request):
    site = _site(request, "mariadb", log=True)
    exchange_partition(site, "p1")
    site.append(1)
    site.drain()
    assert list(site.bridge.verify()["coverage"]["given_up"]) == ["events_possibly_missed"]
    site.bridge.call("acknowledge")
    site.append(1)
    site.drain()
    assert "given_up" not in site.bridge.verify()["coverage"]
