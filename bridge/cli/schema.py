"""``bridge schema``."""

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click

from bridge.cli.check import print_checks
from bridge.cli.options import journal_option, json_option
from bridge.cli.state import CliState, pass_state
from bridge.errors import ConfigError

if TYPE_CHECKING:
    from bridge.admin.check_result import CheckResult

__all__ = ["schema"]


@click.group()
def schema() -> None:
    """Check Avro schemas against the registry."""


@schema.command()
@click.argument("folder", required=False, type=click.Path(path_type=Path))
@click.option(
    "--tag",
    "tags",
    metavar="TAG",
    multiple=True,
    help="Test the subjects of this tag's topic; may be repeated. Default: the existing subjects.",
)
@click.option("--offline", is_flag=True, help="Only check that the files are valid.")
@click.option("--register", is_flag=True, help="Also register the schemas that are compatible.")
@journal_option
@json_option
@pass_state
def check(
    state: CliState,
    folder: Path | None,
    tags: tuple[str, ...],
    journal: str | None,
    *,
    offline: bool,
    register: bool,
    as_json: bool,
) -> None:
    """Test the schemas in FOLDER for compatibility.

    The default is records.schemas. Connects only to the registry. Exits with code 3 if a schema is
    invalid or incompatible, and with code 4 if the registry is unreachable.
    """
    from bridge.admin.check_result import catch_errors  # noqa: PLC0415 - slow
    from bridge.ops.check.schemas import check_folder, check_subjects  # noqa: PLC0415

    if offline and (register or tags):
        raise click.UsageError("--offline excludes --register and --tag")
    if "" in tags:
        raise click.UsageError("--tag must not be empty")
    results: Iterator[CheckResult]
    if offline:
        folder = folder or state.config.records_of(state.journal(journal)).schemas
        if folder is None:
            raise click.UsageError("name a FOLDER, or set records.schemas")
        results = check_folder(folder, strict=True)
    else:
        config, name = state.config, state.journal(journal)
        if config.schema_registry.url is None:
            raise ConfigError("schema_registry.url is not set", "set it, or add --offline")
        folder = folder or config.records_of(name).schemas
        results = check_subjects(config, name, folder, tags, register=register)
    print_checks(catch_errors("schemas", results), as_json=as_json)
