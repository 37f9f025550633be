"""Kafka adapters: producer, consumers, state topics, administration and error classification."""
