"""Recognizes the URLs of the generic backend, without importing SQLAlchemy until needed."""

from typing import Final

__all__ = ["GENERIC_PREFIX", "has_dialect"]

GENERIC_PREFIX: Final = "generic+"
"""A URL prefix that selects this backend for a database that has a backend of its own."""


def has_dialect(url: str) -> bool:
    """Return whether SQLAlchemy has a dialect for the URL, with or without `GENERIC_PREFIX`."""
    from sqlalchemy.engine import make_url  # noqa: PLC0415 - slow to import
    from sqlalchemy.exc import SQLAlchemyError  # noqa: PLC0415

    try:
        make_url(url.removeprefix(GENERIC_PREFIX)).get_dialect()
    except (SQLAlchemyError, ImportError, ValueError):
        return False
    return True
