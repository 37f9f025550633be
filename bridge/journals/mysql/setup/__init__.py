"""`bridge init`, `bridge check` and `bridge uninstall` for MySQL and MariaDB."""
