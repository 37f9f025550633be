"""Decisions of a projection: offsets, deduplication, batch size, retries."""
