"""The logic of `bridge projection`: status, reset, skip and dead letters."""
