"""Inspect and call an application's handlers."""
