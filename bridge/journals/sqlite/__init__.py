"""The SQLite backend: there is one writer at a time, so insertion order is commit order."""
