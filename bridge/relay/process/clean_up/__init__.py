"""The clean-up, which deletes published rows from the application's outbox table."""
