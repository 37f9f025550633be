"""The journal suite on object storage."""

from tests.contracts.journal_unordered import UnorderedJournalContract


class TestObjectStorage(UnorderedJournalContract):
    """The contract applies without overrides."""
