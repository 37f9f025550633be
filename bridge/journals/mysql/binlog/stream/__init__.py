"""Read committed transactions from the binary log, and convert their rows to events."""
