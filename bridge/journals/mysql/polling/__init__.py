"""Reading a MySQL and MariaDB journal by queries, and purging its outbox."""
