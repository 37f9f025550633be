"""Rules that the readers of PostgreSQL's WAL and of MySQL's binary log share."""
