"""bridge in the place of a Debezium outbox connector."""
