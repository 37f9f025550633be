"""The wire formats: topic names, headers, event records and internal state records."""
