"""A folder of ``.avsc`` files: the schemas of event types, and the types that they share."""

import json
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from bridge.documents import parse_json, read_limited
from bridge.envelope.formats.avro.linking import SharedTypes, shared_types
from bridge.envelope.formats.avro.schema import AvroSchema, without_comments
from bridge.errors import ConfigError

__all__ = ["SchemaFolder", "load_schemas", "read_folder"]

_TYPE_ATTRIBUTE: Final = "eventType"


class SchemaFolder(NamedTuple):
    """The content of a folder.

    Attributes:
        schemas: by event type.
        parts: the event types whose record other schemas refer to, and that have no ``eventType``.
            They may well be no events.
        refused: the files that Java's Avro library refuses, with its reason.
    """

    schemas: dict[str, AvroSchema]
    parts: set[str]
    refused: dict[Path, str]


def load_schemas(folder: Path) -> dict[str, AvroSchema]:
    """Return the schemas of `read_folder`, including those that Java refuses."""
    return read_folder(folder).schemas


def read_folder(folder: Path) -> SchemaFolder:
    """Read a folder. Its subfolders only supply shared types, unless it has no files of its own.

    A record is for the event type in its ``eventType``, or else in its file's name; in a file that
    holds a list, for its own name.

    Raises:
        ConfigError: it has no record, a file is unusable, or two are for the same type.
    """
    files, below = _files(folder)
    sources: dict[Path, Any] = {}
    problems: dict[Path, str] = {}
    for file in files:
        try:
            sources[file] = _read(file)
        except (OSError, ValueError) as e:
            problems[file] = (
                f"JSONDecodeError: {e}" if isinstance(e, json.JSONDecodeError) else str(e)
            )
    shared = {**shared_types(_readable(below)), **shared_types(sources.values())}
    found, imported = SchemaFolder({}, set(), {}), set[str]()
    # Lists come last, because a record that has a file of its own may be repeated in them.
    for file, source in sorted(sources.items(), key=lambda item: isinstance(item[1], list)):
        try:
            imported |= _add(found, file, source, shared)
        except ValueError as e:
            problems[file] = str(e)
    if problems or not found.schemas:
        listed = "; ".join(f"{file}: {problem}" for file, problem in sorted(problems.items()))
        raise ConfigError(
            f"records.schemas: {listed or f'no file in {folder.absolute()} is a record'}",
            "each file must be an Avro schema, and each event type needs one record",
        )
    for event_type, schema in found.schemas.items():
        if schema.name in imported and _TYPE_ATTRIBUTE not in schema.type.attributes:
            found.parts.add(event_type)
    return found


def _files(folder: Path) -> tuple[list[Path], list[Path]]:
    """Return the files to load, and those with shared types; not Kubernetes' hidden copies."""
    files = sorted(folder.glob("*.avsc"))
    below = [
        file
        for file in sorted(folder.glob("*/**/*.avsc"))
        if not any(part.startswith(".") for part in file.relative_to(folder).parts)
    ]
    if not files and not below:
        what = "has no .avsc files" if folder.is_dir() else "is not a folder"
        raise ConfigError(
            f"records.schemas: {folder.absolute()} {what}",
            "name a folder with a file TYPE.avsc for each event type",
        )
    return (files, below) if files else (below, [])


def _read(file: Path) -> Any:
    with file.open("rb") as opened:
        return parse_json(without_comments(read_limited(opened).decode("utf-8-sig")))


def _readable(files: list[Path]) -> Iterator[Any]:
    """Skip the other files: a schema that needs one of their types reports it as not defined."""
    for file in files:
        with suppress(OSError, ValueError):
            yield _read(file)


def _add(found: SchemaFolder, file: Path, source: Any, shared: SharedTypes) -> set[str]:
    """Add a file's records, and return the names of the types that they take from others."""
    whole = AvroSchema(json.dumps(source), shared, lenient=True)
    if whole.problem:
        found.refused[file] = whole.problem
    named = [(file.stem, whole)]
    if is_list := isinstance(source, list):
        shared = {**shared, **shared_types([source])}
        defined = (part for part in source if isinstance(part, dict) and "fields" in part)
        members = (AvroSchema(json.dumps(part), shared, lenient=True) for part in defined)
        named = [(schema.name.rpartition(".")[2], schema) for schema in members]
    for name, schema in named:
        if schema.type.kind != "record":
            continue
        given = schema.type.attributes.get(_TYPE_ATTRIBUTE)
        event_type = name if given is None else given
        if not isinstance(event_type, str):
            raise ValueError(f"{_TYPE_ATTRIBUTE} must be a string")
        other = found.schemas.setdefault(event_type, schema)
        if other is not schema and not (is_list and other.fingerprint == schema.fingerprint):
            raise ValueError(f"another file is for event type {event_type!r} too")
    return {name for _, schema in named if schema.type.kind == "record" for name in schema.imported}
