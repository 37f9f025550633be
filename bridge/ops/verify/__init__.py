"""`bridge verify`: compare a journal with its topics, independently of the relay's queries."""
