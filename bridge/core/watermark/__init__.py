"""Scan planning for stores that have no commit order."""
