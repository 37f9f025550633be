"""`bridge check`: read-only checks of the configuration, the databases and Kafka."""
