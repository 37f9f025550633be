"""Reading a PostgreSQL journal by queries, and purging its outbox."""
