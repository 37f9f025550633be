"""Reading a MySQL or MariaDB journal by queries, and purging its outbox."""
