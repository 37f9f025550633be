"""``bridge config``: print the effective configuration, or its schema."""

import json

import click

from bridge.cli.state import CliState, pass_state

__all__ = ["config"]


@click.group()
def config() -> None:
    """Print the effective configuration or its schema."""


@config.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON: key, value and origin.")
@pass_state
def show(state: CliState, as_json: bool) -> None:
    """Print every value and its origin, with secrets masked."""
    from bridge.config import as_text, shown_values  # noqa: PLC0415 - slow

    values = shown_values(state.config)
    if not as_json:
        click.echo(as_text(values))
        return
    rows = [{"key": list(v.path), "value": v.value, "origin": v.origin} for v in values]
    click.echo(json.dumps(rows, ensure_ascii=False, indent=2))


@config.command()
def schema() -> None:
    """Print the JSON Schema of the configuration file."""
    from bridge.config.schema import config_schema  # noqa: PLC0415 - slow

    click.echo(json.dumps(config_schema(), indent=2))
