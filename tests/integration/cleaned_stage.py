"""A stage for the journals of `tests.hostile.cleaned`."""

import json
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

from tests.hostile.checker import with_writers_numbers
from tests.hostile.cleaned import envelope_of, is_cleaned
from tests.hostile.events import Record
from tests.integration.stage import Stage

__all__ = ["open_stage"]


def open_stage(
    folder: Path, url: str, servers: str, app: str, *, target: Any, **more: Any
) -> Stage:
    """Return the right kind of stage for a journal, in an empty database."""
    if not is_cleaned(target):
        return Stage(folder, url, servers, app, target=target, **more)
    with closing(target.connect(url)) as connection:
        for statement in target.foreign_tables:
            connection.execute(statement)
    return _CleanedStage(folder, url, servers, app, target=target, **more)


class _CleanedStage(Stage):
    def records(self) -> list[Record]:
        """Return the records as if they were an event store's. A wrong one stays as it is."""
        ours: list[Record] = []
        others: list[Record] = []
        for record in super().records():
            (ours if "ce_sequence" in dict(record.headers) else others).append(record)
        if "records" in self.target.journal:
            ours = list(map(_unwrapped, ours))
        return [*with_writers_numbers(ours), *others]


def _unwrapped(record: Record) -> Record:
    value = json.loads(record.value or b"")
    if value != envelope_of(value["data"]) or dict(record.headers)["entity"] != record.key:
        return record
    return replace(record, value=json.dumps(value["data"]).encode())
