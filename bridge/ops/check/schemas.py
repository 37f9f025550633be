"""`bridge schema check`: test a journal's Avro schemas against the registry."""

from collections.abc import Collection, Iterator
from contextlib import closing
from pathlib import Path

from bridge.admin.check_result import CheckResult
from bridge.config import Config
from bridge.config.schema_registry import SubjectStrategy
from bridge.core.plurals import count_of
from bridge.kafka.factory import literal_tags, topic_names
from bridge.kafka.schema_registry.client import ReadOnlyError, RegistryClient, SchemaRefusedError
from bridge.kafka.schema_registry.schema_ids import subject_of
from bridge.records.formats.avro.envelope import envelope_schema
from bridge.records.formats.avro.folder import SchemaFolder, read_folder
from bridge.records.formats.avro.schema import AvroSchema

__all__ = ["check_folder", "check_registry", "check_subjects"]

_EVOLVE = "add only fields with defaults, or give the event a new type and record name"
_CORRECT = "correct it: relays start, but do not register it"
_READ_ONLY = "register it where the registry is writable, or name its subject in records.subjects"


def check_folder(folder: Path, *, strict: bool = False) -> Iterator[CheckResult]:
    """Yield a line for each schema in a folder. Raises `ConfigError` if relays cannot load it.

    Args:
        strict: a fault with which relays start, such as a name that Java refuses, is an error.
    """
    found = read_folder(folder)
    yield from _findings(found, strict=strict)
    for event_type, schema in found.schemas.items():
        if not schema.problem:
            yield CheckResult("ok", f"type {event_type}", f"{schema.name} is a valid schema")


def _findings(found: SchemaFolder, *, strict: bool) -> Iterator[CheckResult]:
    for file, problem in found.faults.items():
        yield CheckResult(
            "error" if strict else "warning", "schemas", f"{file}: {problem}", _CORRECT
        )
    for event_type, schema in found.schemas.items():
        yield from (
            CheckResult("warning", f"type {event_type}", warning) for warning in schema.warnings
        )


def check_registry(config: Config) -> Iterator[CheckResult]:
    """Check that the registry answers. Raises its errors."""
    with closing(RegistryClient(config.schema_registry)) as client:
        count = len(client.subjects())
    yield CheckResult("ok", "schema registry", f"reachable, with {count_of(count, 'subject')}")


def check_subjects(
    config: Config, journal: str, folder: Path | None, tags: Collection[str], *, register: bool
) -> Iterator[CheckResult]:
    """Test each schema against the subjects that the journal's relay would use for it.

    The configuration does not say which topics get which event type. So a schema is tested for the
    topics of `tags`, and without tags, for the journal's topics that have a subject for it.

    Args:
        folder: None tests the envelope, unless the journal has ``records.subjects``.
        register: also add each compatible schema to its subjects.

    Raises:
        BridgeError: a schema is invalid, or the registry fails.
    """
    registered = config.records_of(journal).subjects
    envelope = {} if registered else {"": envelope_schema()}
    found = read_folder(folder) if folder else SchemaFolder(envelope, set(), {})
    yield from _findings(found, strict=True)
    strategy = config.schema_registry.strategy_for(typed=folder is not None)
    names = topic_names(config, journal)
    with closing(RegistryClient(config.schema_registry)) as client:
        subjects = set(client.subjects())
        for event_type, subject in registered.items():
            yield _check_source(client, f"type {event_type}", subject)
        for event_type, schema in found.schemas.items():
            if schema.problem or event_type in registered:
                continue
            about = f"type {event_type}" if folder else "envelope"
            used = sorted(filter(names.routes_to, _topics_with(strategy, schema, subjects)))
            if event_type in found.parts and not (used and strategy == "topic_record"):
                what = f"{schema.name} is tested only as a part of other schemas"
                yield CheckResult("note", about, what, 'if it is an event, give it an "eventType"')
                continue
            topics = names.of_tags(tuple(tags)) if tags else used
            if not topics and register:
                topics = names.of_tags(literal_tags(config, journal))
            if not topics:
                what = f"{schema.name} has no subject for this journal's topics, so it is new"
                hint = "name the tags of its events with --tag"
                yield CheckResult("error" if register else "note", about, what, hint)
            for subject in (subject_of(strategy, topic, schema) for topic in topics):
                yield _check_subject(config, client, about, subject, schema, register=register)


def _check_source(client: RegistryClient, about: str, subject: str) -> CheckResult:
    hint = "check records.subjects"
    try:
        found = client.latest(subject)
    except SchemaRefusedError as e:
        return CheckResult("error", about, f"subject {subject}: {e}", hint)
    if found is None:
        return CheckResult("error", about, f"the registry has no subject {subject}", hint)
    return CheckResult("ok", about, f"subject {subject} has {found[1].name}, with id {found[0]}")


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
        hint = _READ_ONLY if isinstance(e, ReadOnlyError) else _EVOLVE
        return CheckResult("error", about, f"subject {subject} refuses it: {e}", hint)
    if client.is_read_only(subject):
        what = f"compatible with subject {subject}, which is read-only: its events would be parked"
        return CheckResult("warning", about, what, _READ_ONLY)
    if config.schema_registry.auto_register:
        return CheckResult("ok", about, f"compatible with subject {subject}")
    what = f"compatible with subject {subject}, but not registered: its events would be parked"
    return CheckResult("warning", about, what, "run this with --register before you deploy it")
