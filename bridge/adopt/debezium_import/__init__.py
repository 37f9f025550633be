"""``bridge import debezium``: translate the configuration of a connector with an outbox router."""
