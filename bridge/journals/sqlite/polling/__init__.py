"""Reading a SQLite journal by queries, and purging its outbox."""
