"""The bulk publisher: bridge encodes record batches, and sends them on aiokafka connections."""
