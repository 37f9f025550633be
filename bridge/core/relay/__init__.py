"""The relay's state machine and its parts: batching, deduplication, parking, recovery."""
