"""The service port of relays and projections: probes, metrics and status."""
