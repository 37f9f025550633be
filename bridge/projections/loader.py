"""Import a projection given as ``MODULE:NAME``."""

import importlib
import sys
from pathlib import Path

from bridge.errors import ConfigError
from bridge.projections.hints import note_target
from bridge.projections.projection import Projection

__all__ = ["load_projection"]


def load_projection(target: str) -> Projection:
    """Import a projection, searching the working directory first.

    Raises:
        ConfigError: the module does not exist, or has no such projection.
    """
    module_name, _, name = target.partition(":")
    if not module_name or not name:
        raise ConfigError(
            f"{target!r} names no projection", "write MODULE:NAME, e.g. totals:orders"
        )
    here = str(Path.cwd())
    if here not in sys.path:
        sys.path.insert(0, here)
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as e:
        raise ConfigError(
            f"module {module_name!r} cannot be imported: there is no {e.name!r}",
            "run the command in the module's directory, or install the module",
        ) from e
    except Exception as e:
        if type(e).__module__ != "django.core.exceptions":
            raise
        raise ConfigError(
            f"module {module_name!r} cannot be imported: Django: {e}",
            "to have Django set up, run the command as `python manage.py bridge …`",
        ) from e
    found = getattr(module, name, None)
    if not isinstance(found, Projection):
        raise ConfigError(
            f"{module_name} has no projection {name!r}", f"define {name} = Projection(…) in it"
        )
    note_target(found.name, target)
    return found
