"""`bridge init`, `bridge check` and `bridge uninstall` for PostgreSQL."""
