"""In-memory journals for tests, with the failure modes of the real databases."""

from bridge.journals.memory.snapshot import MemoryJournal

__all__ = ["MemoryJournal"]
