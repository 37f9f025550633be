"""The MongoDB backend: its URLs, orderings, layouts and configuration rules."""

from functools import partial
from typing import Final

from bridge.config import Journal
from bridge.journals.ports.backend import Backend, Factories
from bridge.journals.shared.config_rules import (
    server_url_problem,
    unordered_rules,
)

__all__ = ["BACKEND"]


def _factories(_: Journal) -> Factories:
    from bridge.journals.mongodb import factory  # noqa: PLC0415 - loads the driver

    return factory.FACTORIES


BACKEND: Final = Backend(
    name="mongodb",
    title="MongoDB",
    schemes=("mongodb", "mongodb+srv"),
    example_url="mongodb://user@host/database",
    orderings=("change_stream", "watermark"),
    layouts=("bridge", "actor-ts"),
    side_tables=("metadata_table",),
    extra="mongodb",
    drivers=lambda _: ["pymongo"],
    url_rule=partial(server_url_problem, multi_host=True),
    rules=partial(unordered_rules, path="database"),
    factories=_factories,
)
