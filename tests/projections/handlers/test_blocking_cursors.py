"""A plain function's statements behave alike with every driver, also where cursors are shared."""

import pytest
from sqlalchemy import text
from sqlalchemy.exc import DataError

from bridge.projections import SqlStore
from tests.projections.handlers.test_handlers import ALL, INSERT, Model, project
from tests.projections.stores.databases import DATABASES, POSTGRES, url_of


@pytest.fixture(params=DATABASES)
def model(request):
    return Model(url_of(request, request.param))


def test_each_result_stays_whole_while_further_statements_run(model):
    numbers = text("SELECT :n + 0 UNION ALL SELECT :n + 100")
    seen = []

    def handler(event, tx):
        n = event.sequence_nr
        first, second = tx.execute(numbers, {"n": n}), tx.execute(numbers, {"n": -n})
        one, many = tx.execute(INSERT, {"n": n}), tx.execute(INSERT, [{"n": 98}, {"n": 99}])
        removed = tx.execute(text("DELETE FROM applied WHERE n > 90"))
        streamed = tx.execute(numbers.execution_options(stream_results=True), {"n": n})
        rows = [result.scalars().all() for result in (first, second, streamed)]
        seen.append((rows, one.rowcount, many.returns_rows, removed.rowcount))

    project(handler, SqlStore(model.url))
    assert seen == [([[n, n + 100], [-n, 100 - n], [n, n + 100]], 1, False, 2) for n in ALL]
    assert model.applied() == ALL


@pytest.mark.parametrize("model", POSTGRES[:1], indirect=True)
def test_a_repeated_query_follows_the_time_zone(model):
    noon = text("SELECT timestamptz '2020-01-01 12:00Z'")
    hours = []

    def handler(event, tx):
        tx.exec_driver_sql(f"SET LOCAL TIME ZONE 'Etc/GMT-{event.sequence_nr}'")
        hours.append(tx.scalar(noon).hour)

    project(handler, SqlStore(model.url))
    assert hours == [12 + n for n in ALL]


@pytest.mark.parametrize("model", POSTGRES[:1], indirect=True)
def test_a_prepared_write_counts_converts_and_fails_like_any_other(model):
    change = text("UPDATE applied SET n = n + 0 / :divisor WHERE n = :n")
    counts = []

    def handler(event, tx):
        n = event.sequence_nr
        tx.execute(INSERT, {"n": n})
        values = [{"divisor": 1, "n": n}] * 8 + [
            {"divisor": 1, "n": -1},
            {"divisor": 2**40, "n": n},
        ]
        counts.append([tx.execute(change, row).rowcount for row in values])
        with pytest.raises(DataError, match="division by zero"), tx.begin_nested():
            tx.execute(change, {"divisor": 0, "n": n})
        assert tx.execute(change, values[0]).rowcount == 1

    project(handler, SqlStore(model.url))
    assert counts == [[1] * 8 + [0, 1]] * len(ALL)
    assert model.applied() == ALL
