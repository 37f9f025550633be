"""The DynamoDB backend: its URLs, layouts and configuration rules."""

from functools import partial
from typing import Final

from bridge.config import Journal
from bridge.journals.aws.config_rules import aws_url_problem
from bridge.journals.ports.backend import Backend, Factories
from bridge.journals.shared.config_rules import (
    unordered_rules,
)

__all__ = ["BACKEND"]


def _factories(_: Journal) -> Factories:
    from bridge.journals.dynamodb import factory  # noqa: PLC0415 - loads the driver

    return factory.FACTORIES


BACKEND: Final = Backend(
    name="dynamodb",
    title="DynamoDB",
    schemes=("dynamodb",),
    example_url="dynamodb://region/table",
    orderings=("watermark",),
    layouts=("bridge", "actor-ts"),
    extra="dynamodb",
    drivers=lambda _: ["boto3"],
    url_rule=partial(aws_url_problem, path="table"),
    rules=partial(unordered_rules, path="table", table_in_url=True),
    factories=_factories,
)
