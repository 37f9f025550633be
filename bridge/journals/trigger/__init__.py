"""Rules for the outbox that bridge's trigger fills: its purge, its repeats and its numbers."""
