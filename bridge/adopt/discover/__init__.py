"""`bridge discover`: propose a configuration for the outbox table of a database."""
