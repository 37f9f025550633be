"""Detect that a database was restored, replaced or emptied after a cursor was written."""
