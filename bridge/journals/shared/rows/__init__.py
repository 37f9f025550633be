"""Select a layout's columns, and convert rows to events."""
