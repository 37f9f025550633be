"""A refusal closes the temporary databases while their results are still being read."""

from bridge.reconcile.index import Index


def test_an_unfinished_query_ends_quietly_after_the_database_is_closed():
    with Index() as index:
        rows = index.select("VALUES (1), (2)")
        assert next(rows) == (1,)
    rows.close()
