"""Types of single configuration values, with their named bounds."""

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
    "BATCH_BYTES_MAX",
    "BATCH_BYTES_MIN",
    "BATCH_RECORDS_MAX",
    "IDENTIFIER_BYTES_MAX",
    "INTERVAL_MS_MAX",
    "LOG_BYTES_MAX",
    "LOG_BYTES_MIN",
    "NAME_LENGTH_MAX",
    "NAME_PATTERN",
    "PARTITIONS_MAX",
    "PARTITION_SIZE_MAX",
    "POLL_INTERVAL_MS_MAX",
    "REPLICATION_FACTOR_MAX",
    "RETENTION_MS_MAX",
    "SESSION_MS_MAX",
    "SESSION_MS_MIN",
    "SHARDS_MAX",
    "STALL_MS_MAX",
    "STALL_MS_MIN",
    "STANDBYS_MAX",
    "TOPICS_MAX",
    "TRANSACTION_MS_MAX",
    "TRANSACTION_PARTITIONS_MAX",
    "BatchBytes",
    "BatchRecords",
    "BootstrapServers",
    "CheckIntervalMs",
    "DeleteAfterMs",
    "Durability",
    "EventBytes",
    "HoldRetryMs",
    "Identifier",
    "IdentifierOrAbsent",
    "IntervalMs",
    "JsonPath",
    "LogBytes",
    "Name",
    "OneOrMany",
    "PartitionSize",
    "Partitions",
    "Percent",
    "PollIntervalMs",
    "Port",
    "ReferenceOrAbsent",
    "RegistryTimeoutMs",
    "ReplicationFactor",
    "RetentionMs",
    "SentColumn",
    "SessionMs",
    "SettingValue",
    "Shards",
    "SourceUri",
    "StallMs",
    "StandbyCount",
    "Standbys",
    "TagCount",
    "TopicCount",
    "TransactionMs",
    "TransactionPartitions",
    "ValueReference",
    "problem",
]

# Two names and the longest internal suffix must stay within Kafka's 249 characters of a topic.
NAME_LENGTH_MAX: Final = 63
# PostgreSQL truncates longer identifiers, so two table names could collide.
IDENTIFIER_BYTES_MAX: Final = 63
PARTITIONS_MAX: Final = 10_000
# The protocol carries it as a signed 16-bit number.
REPLICATION_FACTOR_MAX: Final = 32_767
TOPICS_MAX: Final = 100_000
# librdkafka's own queue holds 100,000 messages by default.
BATCH_RECORDS_MAX: Final = 100_000
# Each shard is a producer, and reads the whole journal.
SHARDS_MAX: Final = 64
# Below this, a short pause looks like a crash. By default, brokers reject less than 6 s.
SESSION_MS_MIN: Final = 1_000
SESSION_MS_MAX: Final = 300_000
STALL_MS_MIN: Final = 5_000
STALL_MS_MAX: Final = 86_400_000
BATCH_BYTES_MIN: Final = 1_024
# Two batches are in memory at once: one is read while the other commits.
BATCH_BYTES_MAX: Final = 268_435_456
EVENT_BYTES_MAX: Final = 1_000_000_000  # the highest message.max.bytes of librdkafka
# The broker aborts a transaction after 15 s; the commit itself needs a part of that.
TRANSACTION_MS_MAX: Final = 10_000
TRANSACTION_PARTITIONS_MAX: Final = 10_000
POLL_INTERVAL_MS_MAX: Final = 60_000
# Ten years. For longer, use -1.
RETENTION_MS_MAX: Final = 315_360_000_000
# A server writes that much in a few seconds.
LOG_BYTES_MIN: Final = 67_108_864
LOG_BYTES_MAX: Final = 1_125_899_906_842_624
STANDBYS_MAX: Final = 100
# A week, after which rows of the time index expire.
INTERVAL_MS_MAX: Final = 604_800_000
PARTITION_SIZE_MAX: Final = 2_147_483_647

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

_Whole = BeforeValidator(_whole)
Partitions = Annotated[int, _Whole, Field(ge=1, le=PARTITIONS_MAX)]
ReplicationFactor = Annotated[
    int, _Whole, Field(ge=-1, le=REPLICATION_FACTOR_MAX), AfterValidator(_replication)
]
TopicCount = Annotated[int, _Whole, Field(ge=1, le=TOPICS_MAX)]
BatchRecords = Annotated[int, _Whole, Field(ge=1, le=BATCH_RECORDS_MAX)]
BatchBytes = Annotated[int, _Whole, Field(ge=BATCH_BYTES_MIN, le=BATCH_BYTES_MAX)]
EventBytes = Annotated[int, _Whole, Field(ge=BATCH_BYTES_MIN, le=EVENT_BYTES_MAX)]
TagCount = Annotated[int, _Whole, Field(ge=1, le=TOPICS_MAX)]
TransactionMs = Annotated[int, _Whole, Field(ge=1, le=TRANSACTION_MS_MAX)]
TransactionPartitions = Annotated[int, _Whole, Field(ge=1, le=TRANSACTION_PARTITIONS_MAX)]
Shards = Annotated[int, _Whole, Field(ge=1, le=SHARDS_MAX)]
SessionMs = Annotated[int, _Whole, Field(ge=SESSION_MS_MIN, le=SESSION_MS_MAX)]
StallMs = Annotated[int, _Whole, Field(ge=STALL_MS_MIN, le=STALL_MS_MAX)]
PollIntervalMs = Annotated[int, _Whole, Field(ge=1, le=POLL_INTERVAL_MS_MAX)]
HoldRetryMs = Annotated[int, _Whole, Field(ge=100, le=3_600_000)]
CheckIntervalMs = Annotated[int, _Whole, Field(ge=100, le=600_000)]
RegistryTimeoutMs = Annotated[int, _Whole, Field(ge=100, le=30_000)]
Port = Annotated[int, _Whole, Field(ge=1, le=65_535)]
IntervalMs = Annotated[int, _Whole, Field(ge=0, le=INTERVAL_MS_MAX)]
PartitionSize = Annotated[int, _Whole, Field(ge=1, le=PARTITION_SIZE_MAX)]
Percent = Annotated[int, _Whole, Field(ge=1, le=100)]
LogBytes = Annotated[int, _Whole, Field(ge=LOG_BYTES_MIN, le=LOG_BYTES_MAX)]
DeleteAfterMs = Annotated[int, _Whole, Field(ge=0, le=RETENTION_MS_MAX)]
RetentionMs = Annotated[int, _Whole, Field(ge=-1, le=RETENTION_MS_MAX)]
