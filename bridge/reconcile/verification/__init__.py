"""Find every difference between a journal and its topics, without the relay's own queries."""
