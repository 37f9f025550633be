"""Pair the rows of an index with its records: by sequence number, by event id, or by content.

A matcher leaves alone the rows that an earlier one has found, so they can be run in turn.
"""
