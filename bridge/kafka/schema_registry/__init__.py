"""The schema registry, through its Confluent-compatible API."""
