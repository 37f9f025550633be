"""`bridge dlq`: list parked entities, and request their release."""
