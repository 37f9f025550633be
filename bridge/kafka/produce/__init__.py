"""The transactional producer and its diagnostics."""
