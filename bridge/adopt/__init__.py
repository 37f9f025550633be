"""Propose a configuration for a table that exists, from its rows, its poller or its connector."""
