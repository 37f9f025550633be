"""`bridge schema check`: test a journal's Avro schemas against the registry."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import closing
from pathlib import Path

from bridge.config import Config
from bridge.config.schema_registry import SubjectStrategy
from bridge.envelope.formats.avro.envelope import envelope_schema
from bridge.envelope.formats.avro.schema import AvroSchema, load_schemas
from bridge.kafka.factory import literal_tags, topic_names
from bridge.kafka.schema_registry.client import RegistryClient, SchemaRefusedError
from bridge.kafka.schema_registry.schema_ids import subject_of
from bridge.ops.check.result import CheckResult

__all__ = ["check_folder", "check_registry", "check_subjects"]

_EVOLVE = "add only fields with defaults, or give the event a new type and record name"


def check_folder(folder: Path) -> Iterator[CheckResult]:
    """Yield a line for each schema in a folder. Raises `ConfigError` if one is invalid."""
    for event_type, schema in load_schemas(folder).items():
        yield CheckResult("ok", f"type {event_type}", f"{schema.name} is a valid schema")


def check_registry(config: Config) -> Iterator[CheckResult]:
    """Check that the registry answers. Raises its errors."""
    with closing(RegistryClient(config.schema_registry)) as client:
        count = len(client.subjects())
    yield CheckResult("ok", "schema registry", f"reachable, with {count} subjects")


def check_subjects(
    config: Config, journal: str, folder: Path | None, tags: Collection[str], *, register: bool
) -> Iterator[CheckResult]:
    """Test each schema against the subjects that the journal's relay would use for it.

    The configuration does not say which topics get which event type. So a schema is tested for the
    topics of `tags`, and without tags, for the journal's topics that have a subject for it.

    Args:
        folder: None tests the envelope.
        register: also add each compatible schema to its subjects.

    Raises:
        BridgeError: a schema is invalid, or the registry fails.
    """
    schemas: Mapping[str, AvroSchema] = load_schemas(folder) if folder else {"": envelope_schema()}
    strategy = config.schema_registry.strategy_for(typed=folder is not None)
    names = topic_names(config, journal)
    with closing(RegistryClient(config.schema_registry)) as client:
        subjects = set(client.subjects())
        for event_type, schema in schemas.items():
            about = f"type {event_type}" if folder else "envelope"
            used = filter(names.routes_to, _topics_with(strategy, schema, subjects))
            topics = names.of_tags(tuple(tags)) if tags else sorted(used)
            if not topics and register:
                topics = names.of_tags(literal_tags(config, journal))
            if not topics:
                what = f"{schema.name} has no subject for this journal's topics, so it is new"
                hint = "name the tags of its events with --tag"
                yield CheckResult("error" if register else "note", about, what, hint)
            for subject in (subject_of(strategy, topic, schema) for topic in topics):
                yield _check_subject(config, client, about, subject, schema, register=register)


def _topics_with(
    strategy: SubjectStrategy, schema: AvroSchema, subjects: Collection[str]
) -> Iterator[str]:
    suffix = subject_of(strategy, "", schema)
    return (subject.removesuffix(suffix) for subject in subjects if subject.endswith(suffix))


def _check_subject(
    config: Config,
    client: RegistryClient,
    about: str,
    subject: str,
    schema: AvroSchema,
    *,
    register: bool,
) -> CheckResult:
    try:
        if client.look_up(subject, schema) is not None:
            return CheckResult("ok", about, f"subject {subject} has it")
        if not client.is_compatible(subject, schema):
            return CheckResult("error", about, f"incompatible with subject {subject}", _EVOLVE)
        if register:
            client.register(subject, schema)
            return CheckResult("ok", about, f"registered for subject {subject}")
    except SchemaRefusedError as e:
        return CheckResult("error", about, f"subject {subject} refuses it: {e}", _EVOLVE)
    if config.schema_registry.auto_register:
        return CheckResult("ok", about, f"compatible with subject {subject}")
    what = f"compatible with subject {subject}, but not registered: its events would be parked"
    return CheckResult("warning", about, what, "run this with --register before you deploy it")
