"""``manage.py bridge``: the command line of bridge, with Django set up."""

import sys
from argparse import REMAINDER, ArgumentParser

from django.core.management import BaseCommand, CommandError

from bridge.cli.entry_point import main, run
from bridge.cli.state import Host
from bridge.django.routing import journal_alias

__all__ = ["Command"]


class Command(BaseCommand):
    help = "Run a command of bridge, such as `bridge project shop.projections:totals`."
    requires_system_checks = ()

    def run_from_argv(self, argv: list[str]) -> None:
        """Exit with the command's code. Django has applied its two options by now."""
        parser = ArgumentParser(add_help=False, allow_abbrev=False)
        parser.add_argument("--settings")
        parser.add_argument("--pythonpath")
        sys.argv[1:] = parser.parse_known_args(argv[2:])[1]
        main(Host(_journal_url))

    def print_help(self, *_: str) -> None:
        run(["--help"])

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("args", nargs=REMAINDER)

    def handle(self, *arguments: str, **_: object) -> None:
        """Serve `call_command`."""
        if code := run(arguments, Host(_journal_url)):
            raise CommandError(f"bridge exited with code {code}", returncode=code)


def _journal_url() -> str:
    from bridge.django.databases import connection_of, url_of  # noqa: PLC0415 - slow

    return url_of(connection_of(journal_alias()))
