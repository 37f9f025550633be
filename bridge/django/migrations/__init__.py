"""The migrations of the app `bridge`."""
