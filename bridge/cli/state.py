"""The state that all commands share: global options and the lazily loaded configuration."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from bridge.errors import ConfigError

if TYPE_CHECKING:
    from bridge.config import Config

__all__ = ["CliState", "Host", "pass_state"]

_DEFAULT_FILES: Final = (Path("bridge.yaml"), Path("bridge.yml"))


@dataclass(frozen=True)
class Host:
    """An application that runs the command in its own process. Its logging is kept.

    Attributes:
        database_url: returns the URL for a journal that the configuration leaves without one.
    """

    database_url: Callable[[], str]


class CliState:
    """Global options of one invocation.

    Args:
        config_path: the file named by the user; None tries bridge.yaml, then bridge.yml, in the
            working directory.
    """

    def __init__(self, config_path: Path | None, host: Host | None = None) -> None:
        self.config_path = config_path
        self.host = host

    @cached_property
    def config(self) -> Config:
        """Load and validate the configuration.

        Raises:
            ConfigError: see `bridge.config.load_config`.
        """
        from bridge.config.load import load_hosted_config  # noqa: PLC0415 - slow
        from bridge.logs import bind_process  # noqa: PLC0415

        path = self.config_path or next(filter(Path.exists, _DEFAULT_FILES), None)
        config = load_hosted_config(path, os.environ, self.host.database_url if self.host else None)
        bind_process(app=config.app)
        return config

    def journal(self, name: str | None) -> str:
        """Return the named journal, or the only one, and add it to all log lines.

        Raises:
            ConfigError: the journal is unknown, or several are configured and `name` is None.
        """
        from bridge.logs import bind_process  # noqa: PLC0415 - slow; help does without it

        known = ", ".join(self.config.journals)
        if name is None and len(self.config.journals) == 1:
            name = next(iter(self.config.journals))
        if name is None:
            raise ConfigError(
                f"there are several journals ({known})", "choose one with --journal NAME"
            )
        if name not in self.config.journals:
            raise ConfigError(
                f"there is no journal {name!r} in the configuration", f"known: {known}"
            )
        bind_process(journal=name)
        return name

    def journals(self, name: str | None) -> list[str]:
        """Return the named journal, or all journals.

        Raises:
            ConfigError: no such journal.
        """
        several = name is None and len(self.config.journals) > 1
        return list(self.config.journals) if several else [self.journal(name)]


pass_state = click.make_pass_decorator(CliState)
