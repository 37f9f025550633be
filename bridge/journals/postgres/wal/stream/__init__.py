"""Read the replication stream, and convert its rows to events."""
