"""Migrate the triggers and copy tables of earlier releases.

An installer replaces any trigger that differs from its own, and adds missing tables and columns.
That is all that most installations need. Where the trigger numbers the events, what the old one has
not recorded must be filled in too, in the step that replaces it:

- Format 1 kept no key of an event. Copies that still exist get theirs, from their headers.
- Formats 1 to 3 dropped a row that repeats an event without a trace. The clean-up has to know up to
  which number that may have happened, or it would delete such a row as published.

A statement trigger on PostgreSQL saved a row that it could not read without its location.
"""

from importlib import import_module
from typing import Final

from bridge.config import Config
from bridge.journals.ports.backend import Factories, Target
from bridge.journals.ports.journal import Installer
from bridge.journals.registry import open_installer

__all__ = ["open_migrating_installer"]

_FACTORIES: Final = {
    "postgresql": "bridge.migrations.postgres",
    "mysql": "bridge.migrations.mysql",
}
"""The module of each backend's `Factories`. It loads the driver, so it is imported on first use."""


def open_migrating_installer(config: Config, name: str) -> Installer:
    """Return the installer of `bridge init`, whose statements include those of the migrations."""
    installer = open_installer(config, name)  # first, because it names a missing driver
    journal = config.journals[name]
    module = _FACTORIES.get(journal.backend.name)
    if module is None or journal.install != "outbox":
        return installer
    factories: Factories = import_module(module).FACTORIES
    return factories.installer(Target(config.app, name, journal))
