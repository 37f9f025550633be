"""A Django app with bridge's migrations, its management command, and a store for projections."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bridge.django.store import DjangoStore

__all__ = ["DjangoStore"]


def __getattr__(name: str) -> object:
    """Import the store on first use: it is slow, and every Django process imports this package."""
    if name != "DjangoStore":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from bridge.django.store import DjangoStore  # noqa: PLC0415

    return DjangoStore
