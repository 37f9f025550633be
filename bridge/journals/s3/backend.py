"""The object storage backend: its URLs and configuration rules."""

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
    from bridge.journals.s3 import factory  # noqa: PLC0415 - loads the driver

    return factory.FACTORIES


BACKEND: Final = Backend(
    name="s3",
    title="object storage",
    schemes=("s3",),
    example_url="s3://bucket/prefix",
    orderings=("watermark",),
    extra="s3",
    drivers=lambda _: ["boto3"],
    url_rule=partial(aws_url_problem, path="prefix"),
    rules=partial(unordered_rules, path="prefix", table_in_url=True),
    factories=_factories,
)
