"""Connections, catalog queries and row reading for MySQL and MariaDB."""
