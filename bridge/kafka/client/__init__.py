"""Kafka client plumbing: settings, TLS and SASL, time limits, error classification."""
