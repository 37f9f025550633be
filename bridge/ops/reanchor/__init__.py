"""`bridge cursors reanchor`: resume a journal whose database no longer matches its cursors.

After a restore, transaction ids and row ids do not show which events were published. Only the
topics do: an event must be published if its topics lack its record.
"""
