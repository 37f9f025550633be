"""Writes a shard's Kafka transactions, and recovers those that lack a transaction marker."""
