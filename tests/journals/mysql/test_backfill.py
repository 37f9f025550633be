"""Backfill on MariaDB or MySQL."""

from tests.contracts.journal_backfill import HistoryContract


class TestMysqlHistory(HistoryContract):
    """The journal is the fixture `foreign`."""
