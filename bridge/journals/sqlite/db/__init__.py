"""Connections, catalog queries and row reading for SQLite."""
