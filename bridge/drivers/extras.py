"""Checks that the optional driver of a database is installed."""

from importlib import import_module

from bridge.errors import SetupError

__all__ = ["require_driver"]


def require_driver(module: str, extra: str) -> None:
    """Import a driver's module; if it is missing, raise a `SetupError` that names its extra."""
    try:
        import_module(module)
    except ImportError as e:
        raise SetupError(
            f"the package {module} is needed, but is not installed: {e}",
            f"install the extra `{extra}`: pip install 'journal-bridge[{extra}]'",
            code="extra-missing",
        ) from None
