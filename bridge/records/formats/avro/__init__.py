"""Format ``avro``: the envelope, and typed records from JSON, in Confluent's wire format."""
