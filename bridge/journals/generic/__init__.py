"""The generic backend: a journal in any database that has a SQLAlchemy dialect."""
