"""Check the server, create and drop a journal's slot, and seal the journal for an upgrade."""
