"""Stores that keep a projection's offsets in the database of its read model."""
