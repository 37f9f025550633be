"""`bridge replay`: send a journal's events again, to another topic."""
