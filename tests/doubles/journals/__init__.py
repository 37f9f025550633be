"""In-memory journals for tests, with the failure modes of the real databases."""

from tests.doubles.journals.snapshot import MemoryJournal

__all__ = ["MemoryJournal"]
