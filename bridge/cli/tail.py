"""``bridge tail``."""

import json
from contextlib import closing
from itertools import islice

import click

from bridge.cli.options import journal_option
from bridge.cli.state import CliState, pass_state

__all__ = ["tail"]


@click.command()
@click.argument("tag")
@journal_option
@click.option("--from-beginning", is_flag=True, help="Start at the topic's first record.")
@click.option("--limit", type=click.IntRange(min=1), help="Exit after this many records.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
@pass_state
def tail(
    state: CliState,
    tag: str,
    journal: str | None,
    *,
    from_beginning: bool,
    limit: int | None,
    as_json: bool,
) -> None:
    """Follow the committed records of a tag's topic."""
    from bridge.kafka.record_formats import payload_decoder  # noqa: PLC0415 - slow
    from bridge.ops.tail import payload_of, record_json, record_text, tail_tag  # noqa: PLC0415

    name = state.journal(journal)
    found = tail_tag(state.config, name, tag, from_beginning=from_beginning)
    decoder = payload_decoder(state.config)
    with closing(found) as records:
        for record in islice(records, limit):
            payload = payload_of(record, decoder)
            if as_json:
                click.echo(json.dumps(record_json(record, payload)))
            else:
                click.echo(record_text(record, payload))
