"""A folder of ``.avsc`` files: the schemas of event types, and the types that they share."""

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from bridge.documents import parse_json, read_limited
from bridge.errors import ConfigError
from bridge.records.formats.avro.linking import SharedTypes, shared_types
from bridge.records.formats.avro.schema import AvroSchema, without_comments

__all__ = ["SchemaFolder", "load_schemas", "read_folder"]

_TYPE_ATTRIBUTE: Final = "eventType"


class SchemaFolder(NamedTuple):
    """The content of a folder.

    Attributes:
        schemas: by event type.
        parts: the event types that may well be no events: they have no ``eventType``, and other
            schemas refer to their record, or it is in a subfolder beside the folder's own files.
        faults: by file, a problem with which relays start all the same.
    """

    schemas: dict[str, AvroSchema]
    parts: set[str]
    faults: dict[Path, str]


class _Record(NamedTuple):
    """A record at the top of a file, or in its list."""

    file: Path
    schema: AvroSchema
    is_listed: bool

    @property
    def given_type(self) -> Any:
        return self.schema.type.attributes.get(_TYPE_ATTRIBUTE)

    @property
    def short_name(self) -> str:
        return self.schema.name.rpartition(".")[2]


def load_schemas(folder: Path) -> dict[str, AvroSchema]:
    """Return the schemas of `read_folder`, including those that Java refuses."""
    return read_folder(folder).schemas


def read_folder(folder: Path) -> SchemaFolder:
    """Read a folder and its subfolders. The folder's own files have priority.

    A record is for the event type in its ``eventType``, or else in its file's name. In a list it is
    for its own name, which is the full one if another record has the same short one.

    Raises:
        ConfigError: it has no record, a file of its own is unusable, or two are for the same type.
    """
    own, below = _files(folder)
    sources: dict[Path, Any] = {}
    problems: dict[Path, str] = {}
    for file in (*own, *below):
        try:
            with file.open("rb") as opened:
                text = without_comments(read_limited(opened).decode("utf-8-sig"))
            sources[file] = parse_json(text)
        except json.JSONDecodeError as e:
            problems[file] = f"JSONDecodeError: {e}"
        except (OSError, ValueError) as e:
            problems[file] = str(e)
    inner, outer = (
        shared_types(sources[f] for f in folder if f in sources) for folder in (below, own)
    )
    found, records = SchemaFolder({}, set(), {}), list[_Record]()
    for file, source in sources.items():
        try:
            records += _records(file, source, {**inner, **outer}, found.faults)
        except ValueError as e:
            problems[file] = str(e)
    imported = {name for record in records for name in record.schema.imported}
    for event_type, (first, *others) in _by_event_type(records, below).items():
        if others:
            problems[others[0].file] = f"another file is for event type {event_type!r} too"
            continue
        found.schemas[event_type] = first.schema
        if first.given_type is None and (first.schema.name in imported or first.file in below):
            found.parts.add(event_type)
    if problems.keys() - below or not found.schemas:
        listed = "; ".join(f"{file}: {problem}" for file, problem in sorted(problems.items()))
        raise ConfigError(
            f"records.schemas: {listed or f'no file in {folder.absolute()} is a record'}",
            "each file must be an Avro schema, and each event type needs one record",
        )
    found.faults.update(problems)
    return found


def _files(folder: Path) -> tuple[list[Path], list[Path]]:
    """Return the folder's own files, and those of subfolders, which stand in if it has none."""
    own = sorted(folder.glob("*.avsc"))
    below = [
        file
        for file in sorted(folder.glob("*/**/*.avsc"))
        # Kubernetes keeps copies in hidden folders.
        if not any(part.startswith(".") for part in file.relative_to(folder).parts)
    ]
    if not own and not below:
        what = "has no .avsc files" if folder.is_dir() else "is not a folder"
        raise ConfigError(
            f"records.schemas: {folder.absolute()} {what}",
            "name a folder with a file TYPE.avsc for each event type",
        )
    return (own, below) if own else (below, [])


def _records(
    file: Path, source: Any, shared: SharedTypes, faults: dict[Path, str]
) -> Iterator[_Record]:
    """Yield a file's records, and note Java's refusal. Raises ValueError if it is unusable."""
    schemas = [AvroSchema(json.dumps(source), shared, lenient=True)]
    if problem := schemas[0].problem:
        faults[file] = f"Java's Avro library refuses it: {problem}"
    if is_list := isinstance(source, list):
        shared = {**shared, **shared_types([source])}
        defined = (part for part in source if isinstance(part, dict) and "fields" in part)
        schemas = [AvroSchema(json.dumps(part), shared, lenient=True) for part in defined]
    for record in (
        _Record(file, schema, is_list) for schema in schemas if schema.type.kind == "record"
    ):
        if not isinstance(record.given_type, str | None):
            raise ValueError(f"{_TYPE_ATTRIBUTE} must be a string")
        yield record


def _by_event_type(records: list[_Record], below: list[Path]) -> dict[str, list[_Record]]:
    """Return the records that claim each event type. Lists may repeat a record."""
    uses = Counter(
        short for short, _ in {(record.short_name, record.schema.name) for record in records}
    )
    found: dict[str, list[_Record]] = {}
    for record in sorted(
        records, key=lambda candidate: (candidate.file in below, candidate.is_listed)
    ):
        name = record.short_name if uses[record.short_name] == 1 else record.schema.name
        name = name if record.is_listed else record.file.stem
        rivals = found.setdefault(name if record.given_type is None else record.given_type, [])
        if not any(
            (record.file in below and rival.file not in below)
            or (record.is_listed and rival.schema.fingerprint == record.schema.fingerprint)
            for rival in rivals
        ):
            rivals.append(record)
    return found
