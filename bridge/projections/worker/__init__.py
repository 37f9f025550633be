"""The worker that claims a projection's partitions, and applies their records."""
