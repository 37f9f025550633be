"""Consumers: the relay group, projection consumers and `bridge tail`."""
