"""Detect rows that a journal's publication does not deliver."""
