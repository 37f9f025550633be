"""Check the server, and set the position from which the binary log is read."""
