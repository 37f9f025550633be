"""Record formats: what the key, value and headers of a record in a tag topic hold."""
