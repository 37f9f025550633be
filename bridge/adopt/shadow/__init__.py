"""The shadow run: compare each new row with the record that a live poller makes of it."""
