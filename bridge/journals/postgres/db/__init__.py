"""Connections, catalog queries and row reading for PostgreSQL."""
