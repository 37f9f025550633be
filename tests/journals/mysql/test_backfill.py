"""Backfill on MariaDB or MySQL."""

from tests.contracts.journal_backfill import BackfillContract


class TestMysqlBackfill(BackfillContract):
    """The journal is the fixture `foreign`."""
