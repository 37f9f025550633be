"""Going on with a journal whose database is not the one of its cursors any more.

Transaction ids and numbers of a restored database say nothing about what was published. What does
is the topics themselves: an event has to be published if its topics lack its record.
"""
