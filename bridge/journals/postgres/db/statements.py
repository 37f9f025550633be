"""Load and fill in the named statements in this backend's `sql/` folder."""

from psycopg import sql

from bridge.journals.shared.named_sql import named_statements

__all__ = ["compose", "load", "parameter_safe"]


def load(file: str) -> dict[str, str]:
    """Return the statements of `sql/{file}.sql` by name."""
    return named_statements("bridge.journals.postgres", file)


def compose(file: str, name: str, **values: sql.Composable) -> str:
    """Return a statement with its placeholders filled in and quoted; needs no connection."""
    return sql.SQL(load(file)[name]).format(**values).as_string(None)


def parameter_safe(*names: str) -> sql.Identifier:
    """Quote a name for a statement with parameters, in which % has to be doubled."""
    return sql.Identifier(*(name.replace("%", "%%") for name in names))
