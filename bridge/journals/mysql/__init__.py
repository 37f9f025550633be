"""The MySQL and MariaDB backend: orderings `gaps` and `binlog`."""
