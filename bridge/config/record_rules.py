"""Rules between the `records` sections, the journals and the registry."""

from collections.abc import Iterator, Mapping

from bridge.config.journal import Journal
from bridge.config.records import Records
from bridge.config.schema_registry import SchemaRegistry
from bridge.config.section import Violation

__all__ = ["effective_records", "record_violations"]

_NEEDS = {"schemas": "format avro", "unwrap": "layout actor-ts"}


def effective_records(shared: Records, journal: Journal) -> Records:
    """Return a journal's settings, without inherited ones that do not apply to it."""
    records = shared.overridden_by(journal.records)
    return records.model_copy(
        update={
            "schemas": records.schemas if records.format == "avro" else None,
            "unwrap": records.unwrap and journal.layout == "actor-ts",
        }
    )


def record_violations(
    shared: Records, journals: Mapping[str, Journal], registry: SchemaRegistry
) -> Iterator[Violation]:
    """Yield the settings that would have no effect, and a registry that is missing."""
    effective = {name: effective_records(shared, journal) for name, journal in journals.items()}
    for key, need in _NEEDS.items():
        if getattr(shared, key) and not any(getattr(one, key) for one in effective.values()):
            yield ("records", key), f"applies to no journal: it needs {need}"
        for name, journal in journals.items():
            if getattr(journal.records, key, None) and not getattr(effective[name], key):
                yield ("journals", name, "records", key), f"needs {need}"
    if registry.url is None and any(one.format == "avro" for one in effective.values()):
        yield ("schema_registry", "url"), "is required for records.format avro"
