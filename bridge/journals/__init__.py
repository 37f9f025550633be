"""Journal backends: they read a database's events in an order that agrees with commit order."""
