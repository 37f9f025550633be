"""The cut-over from a poller that keeps its last id or time, and marks no row (decision 152).

Its records have no event id, so they are matched with the rows by their content.
"""
