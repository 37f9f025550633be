"""The list of backends, and the choice of one by a URL's scheme."""

import re
from typing import Final

from bridge.config.backends.model import Backend
from bridge.config.backends.rules import PERCENT_ENCODE
from bridge.config.backends.sql import GENERIC, MYSQL, POSTGRES, SQLITE, has_dialect
from bridge.config.backends.unordered import CASSANDRA, DYNAMODB, MONGODB, S3
from bridge.drivers.url_parts import scheme_of

__all__ = ["BACKENDS", "backend_of", "register", "url_problem"]

BACKENDS: Final = [POSTGRES, MYSQL, CASSANDRA, DYNAMODB, S3, MONGODB, SQLITE]
"""Every backend except the generic one, which has no scheme of its own."""


def register(backend: Backend) -> None:
    """Add a backend from outside this package; raise `ValueError` if its URL scheme is taken."""
    if taken := [scheme for scheme in backend.schemes if _by_scheme(scheme)]:
        raise ValueError(f"the URL scheme {taken[0]} belongs to another backend")
    BACKENDS.append(backend)


def backend_of(url: str) -> Backend:
    """Return the backend for a URL's scheme; the generic one if no other has that scheme."""
    return _by_scheme(scheme_of(url)) or GENERIC


def url_problem(url: str) -> str | None:
    """Return why a journal's URL is invalid, without quoting it; None if it is valid."""
    *examples, last = (backend.example_url for backend in BACKENDS)
    expected = f"expected {', '.join(examples)} or {last}"
    if not url:
        return f"is empty; {expected}"
    if url.startswith(("/", "./")):
        return "is a path, not a URL: use url_file for a file that holds the URL, or sqlite:///PATH"
    backend = backend_of(url)
    if "://" not in url or (backend is GENERIC and not _is_generic(url)):
        return f"is not the URL of a supported database; {expected}"
    if re.search(r"[\s\x00-\x1f]", url):
        return f"contains white space: {PERCENT_ENCODE}"
    return backend.url_rule(url, backend)


def _by_scheme(scheme: str) -> Backend | None:
    return next((backend for backend in BACKENDS if scheme in backend.schemes), None)


def _is_generic(url: str) -> bool:
    # A known database with an unsupported driver, such as `+asyncpg`, is refused.
    dialect = scheme_of(url).partition("+")[0]
    return _by_scheme(dialect) is None and has_dialect(url)
