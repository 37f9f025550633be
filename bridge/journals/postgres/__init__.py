"""The PostgreSQL backend: orderings `snapshot`, `gaps` and `wal`."""
