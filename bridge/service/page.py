"""The status page: the status document as HTML, without JavaScript."""

from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cache
from importlib.resources import files
from typing import TYPE_CHECKING, Any

from bridge.admin.text import age, printable

if TYPE_CHECKING:
    from jinja2 import Environment

__all__ = ["render_page", "stylesheet"]

_MAX_TEXT = 1_000
"""The most characters shown of a value: an id or a tag can have any length."""


def render_page(status: Mapping[str, Any]) -> str:
    """Return the page; every value is escaped, and control characters are made visible."""
    return _environment().get_template(f"{status['kind']}.html").render(status)


def stylesheet() -> bytes:
    """Return the page's CSS."""
    return files("bridge.service").joinpath("templates", "status.css").read_bytes()


@cache
def _environment() -> Environment:
    import jinja2  # noqa: PLC0415 - most processes are never asked for the page

    environment = jinja2.Environment(
        loader=jinja2.PackageLoader("bridge.service"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        finalize=_shown,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters.update(duration=_duration, time=_time, number=_number)
    return environment


def _shown(value: object) -> object:
    if value is None:
        return "\N{EN DASH}"
    return printable(value[:_MAX_TEXT]) if isinstance(value, str) else value


def _duration(seconds: float | None) -> str | None:
    return None if seconds is None else age(seconds)


def _time(at_ms: int | None) -> str | None:
    if at_ms is None:
        return None
    try:
        return datetime.fromtimestamp(at_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
    except OverflowError, OSError, ValueError:  # an event time can be any number
        return f"{at_ms} ms"


def _number(count: int | None) -> str | None:
    return None if count is None else f"{count:,}"
