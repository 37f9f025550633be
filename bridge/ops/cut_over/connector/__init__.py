"""The cut-over from a Debezium outbox connector, whose records have the header ``id``."""
