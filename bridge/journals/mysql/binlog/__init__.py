"""The `binlog` ordering: MySQL and MariaDB journals that are read from the binary log."""
