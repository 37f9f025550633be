"""Types of single configuration values."""

import re
from collections.abc import Callable
from string import Formatter
from typing import Annotated, Final, Literal

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    ValidationError,
    ValidatorFunctionWrapHandler,
    WrapValidator,
)
from pydantic_core import PydanticCustomError

from bridge.layouts import reference

__all__ = [
    "LOG_BYTES_MIN",
    "NAME_LENGTH_MAX",
    "NAME_PATTERN",
    "BootstrapServers",
    "Durability",
    "EventBytes",
    "Identifier",
    "IdentifierOrAbsent",
    "IntervalMs",
    "JsonPath",
    "LogBytes",
    "Name",
    "OneOrMany",
    "ReferenceOrAbsent",
    "ReplicationFactor",
    "SentColumn",
    "SettingValue",
    "SourceUri",
    "StandbyCount",
    "Standbys",
    "ValueReference",
    "WholeNumber",
    "problem",
]

# Two names and the longest internal suffix must stay within Kafka's 249 characters of a topic.
NAME_LENGTH_MAX: Final = 63
# PostgreSQL truncates longer identifiers, so two table names could collide.
IDENTIFIER_BYTES_MAX: Final = 63
# A server writes that much in a few seconds.
LOG_BYTES_MIN: Final = 67_108_864
STANDBYS_MAX: Final = 100

NAME_PATTERN: Final = "[a-z0-9]+(-[a-z0-9]+)*"
_NAME: Final = re.compile(NAME_PATTERN)
_SERVER: Final = re.compile(
    r"([A-Za-z0-9_]+://)?([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:(?P<port>[0-9]{1,5}))?"
)
_JSON_PATH: Final = re.compile(r"\$(\.[A-Za-z_][A-Za-z0-9_]*)+")
_URI_REFERENCE: Final = re.compile(r"[\x21-\x7e]{1,1024}")


def problem(message: str) -> PydanticCustomError:
    """Return a validation error that shows `message` verbatim. It must contain no secret."""
    # Braces are placeholders to pydantic and cannot be escaped there, so the text is an argument.
    return PydanticCustomError("bridge", "{message}", {"message": message})


def _whole(value: object) -> object:
    """Accept 1.048576e+06 as 1048576: Helm and others print large integers that way."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _setting(value: object) -> object:
    """Spell a YAML number or boolean as Kafka reads it."""
    return str(_whole(value)).lower() if isinstance(value, int | float) else value


def _name(value: str) -> str:
    if len(value) > NAME_LENGTH_MAX or not _NAME.fullmatch(value):
        raise problem(
            "is not a valid name: expected groups of lower-case letters and digits, joined by "
            f"single hyphens, at most {NAME_LENGTH_MAX} characters"
        )
    return value


def _identifier(value: str) -> str:
    size = len(value.encode("utf-8", "surrogatepass"))
    if not 1 <= size <= IDENTIFIER_BYTES_MAX or not value.isprintable() or '"' in value:
        raise problem(
            f"is not a valid SQL name: 1 to {IDENTIFIER_BYTES_MAX} bytes, printable, "
            "without double quotes"
        )
    return value


def _value_reference(value: str) -> str:
    try:
        _identifier(reference(value).column)
    except ValueError:
        if '"' not in value:
            raise
        expected = 'column."name" or column."name"."name"'
        raise problem(f"is not a valid path: expected {expected}") from None
    if not value.isprintable():
        raise problem("is not a valid path: it must be printable")
    return value


def _or_absent(check: Callable[[str], str]) -> BeforeValidator:
    """Also accept ``false`` for a column that the table lacks: any word could be a name."""

    def validate(value: object) -> object:
        if value is not False and not isinstance(value, str):
            raise problem("expected the name of a column, or false if there is none")
        return value if value is False else check(value)

    return BeforeValidator(validate)


def _sent_column(value: object) -> object:
    """Accept a column, false, or one column with its values, which become text."""
    if value is False or isinstance(value, str):
        return value if value is False else _identifier(value)
    if isinstance(value, dict) and len(value) == 1:
        [(column, given)] = value.items()
        values = given if isinstance(given, list | tuple) else [given]
        if isinstance(column, str) and values and all(isinstance(v, str | int) for v in values):
            texts = tuple(str(v).lower() if isinstance(v, bool) else str(v) for v in values)
            if all(map(str.isprintable, texts)):
                return {_identifier(column): texts}
    raise problem("expected a column, {COLUMN: VALUE}, {COLUMN: [VALUE, …]}, or false")


def _json_path(value: str) -> str:
    if not _JSON_PATH.fullmatch(value):
        raise problem("is not a valid JSON path: expected $.name or $.name.name")
    return value


def _joined(value: object) -> object:
    if isinstance(value, list | tuple) and all(isinstance(item, str) for item in value):
        return ",".join(value)
    return value


def _servers(value: str) -> str:
    """Return the brokers joined by bare commas, the only form that every client reads."""
    servers = [server.strip() for server in value.strip().removesuffix(",").split(",")]
    for server in servers:
        match = _SERVER.fullmatch(server)
        if match is None or not 1 <= int(match["port"] or 9092) <= 65_535:
            raise problem("expected host:port; several as a list or separated by commas")
    return ",".join(servers)


def _replication(value: int) -> int:
    if value == 0:
        raise problem("must be -1 (the broker's default) or at least 1, got 0")
    return value


def _source(value: str) -> str:
    if not _URI_REFERENCE.fullmatch(value):
        raise problem("must be a URI reference: 1 to 1024 visible ASCII characters")
    try:
        fields = {parts[1:] for parts in Formatter().parse(value) if parts[1] is not None}
    except ValueError:
        raise problem("has an unmatched brace; the placeholders are {app} and {journal}") from None
    if not fields <= {("app", "", None), ("journal", "", None)}:
        raise problem("has an unknown placeholder; known are {app} and {journal}")
    return value


def _durability(value: object, handler: ValidatorFunctionWrapHandler) -> object:
    """Report one message instead of one error for each member of the union."""
    try:
        return handler(value)
    except ValidationError:
        raise problem(
            f"expected flushed, synchronous, or {{standbys: N}} with N from 1 to {STANDBYS_MAX}"
        ) from None


class Standbys(BaseModel):
    """Rows count as durable once the primary and this many standbys have flushed them."""

    model_config = ConfigDict(frozen=True, strict=True, extra="forbid")

    standbys: Annotated[int, BeforeValidator(_whole), Field(ge=1, le=STANDBYS_MAX)]


Name = Annotated[str, AfterValidator(_name)]
SettingValue = Annotated[str, BeforeValidator(_setting)]
Identifier = Annotated[str, AfterValidator(_identifier)]
ValueReference = Annotated[str, AfterValidator(_value_reference)]
IdentifierOrAbsent = Annotated[str | Literal[False], _or_absent(_identifier)]
ReferenceOrAbsent = Annotated[str | Literal[False], _or_absent(_value_reference)]
SentColumn = Annotated[
    str | Literal[False] | dict[str, tuple[str, ...]], BeforeValidator(_sent_column)
]
JsonPath = Annotated[str, AfterValidator(_json_path)]
BootstrapServers = Annotated[str, BeforeValidator(_joined), AfterValidator(_servers)]
SourceUri = Annotated[str, AfterValidator(_source)]
Durability = Annotated[Literal["flushed", "synchronous"] | Standbys, WrapValidator(_durability)]
StandbyCount = int | Literal["synchronous"]

OneOrMany = BeforeValidator(lambda value: [value] if isinstance(value, str) else value)
"""Lets a single string stand for a list of one."""

WholeNumber = Annotated[int, BeforeValidator(_whole)]
# The protocol carries it as a signed 16-bit number.
ReplicationFactor = Annotated[WholeNumber, Field(ge=-1, le=32_767), AfterValidator(_replication)]
# Up to the highest message.max.bytes of librdkafka.
EventBytes = Annotated[WholeNumber, Field(ge=1_024, le=1_000_000_000)]
# Up to a week, after which rows of the time index expire.
IntervalMs = Annotated[WholeNumber, Field(ge=0, le=604_800_000)]
LogBytes = Annotated[WholeNumber, Field(ge=LOG_BYTES_MIN, le=1_125_899_906_842_624)]
