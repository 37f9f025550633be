"""Findings about a journal that `status`, `check` and the service port all show."""
