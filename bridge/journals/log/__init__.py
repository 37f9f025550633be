"""An outbox table that is read from the log: the rules for both the WAL and the binary log."""
