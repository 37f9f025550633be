"""Show a sampled row as a record. The relay's own code converts and encodes it."""

import json
from collections.abc import Iterator
from typing import Final

from bridge.core.model.rows import JournalRow
from bridge.envelope.records import RowEncoder, TopicFacts
from bridge.errors import shortened
from bridge.journals.shared.rows.mapper import RAW_PREFIX, RowMapper
from bridge.kafka.factory import topic_names
from bridge.layouts import FixedTags, Layout, TagColumn, reference
from bridge.layouts.references import SCHEMA, TABLE
from bridge.ops.discover.guessing import time_ms
from bridge.ops.discover.proposal import JOURNAL, Proposal
from bridge.ops.discover.tables import SampledRow, TableFacts, key_text, value_at
from bridge.redact import redact

__all__ = ["sample_record"]

_UNLIMITED: Final = 2**31 - 1


def sample_record(proposal: Proposal) -> tuple[list[str], list[str]]:
    """Return the lines that describe one record, and why other sampled rows would be parked."""
    table, journal = proposal.table, proposal.config.journals[JOURNAL]
    rows = [_journal_row(journal.effective_layout, table, row) for row in table.rows]
    encoder = RowEncoder(topic_names(proposal.config, JOURNAL), journal.source, event_times=False)
    topics = {
        name: TopicFacts(name, "", 1, _UNLIMITED, -1, _UNLIMITED, _UNLIMITED, append_time=True)
        for name in encoder.topics_of(rows)
    }
    encoded = encoder.encode(rows, topics, 0)
    problems = [redact(str(one.problem)) for one in encoded if one.problem]
    for record in (record for one in encoded for record in one.records):
        headers = dict(record.headers)
        own = [f"{name}={value!s}" for name, value in record.headers if name[:3] != "ce_"]
        parts = {
            "topic": record.topic,
            "key": record.key.decode(),
            "type": str(headers["ce_type"]),
            "headers": ", ".join([*own, "ce_*"]),
            "value": (record.value or b"").decode(errors="backslashreplace"),
        }
        return [f"{name}: {shortened(redact(text))}" for name, text in parts.items()], problems
    return [], problems


def _journal_row(layout: Layout, table: TableFacts, row: SampledRow) -> JournalRow:
    """Do for one row what the backends' SQL does."""
    row = {**row, SCHEMA: table.schema, TABLE: table.name}

    def text(name: str | None) -> str | None:
        value = value_at(row, name)
        if isinstance(value, bytes):
            return value.decode(errors="surrogateescape")
        return value if value is None or isinstance(value, str) else json.dumps(value)

    def tags() -> Iterator[str | None]:
        match layout.tags:
            case FixedTags(fixed):
                yield json.dumps(fixed)
            case TagColumn(name, _, _, ()) if reference(name).members:
                yield f"{RAW_PREFIX}{text(reference(name).column)}"
            case TagColumn(name, "category"):
                yield json.dumps((text(name) or "").partition("-")[0])
            case TagColumn(name, "value", _, before):
                is_array = name in table.columns and table.columns[name].kind == "array"
                joined = ".".join(text(part) or "" for part in (*before, name))
                yield joined if is_array else json.dumps(joined)
            case TagColumn(name):
                yield text(name)

    *scope, own = layout.persistence_id
    if (key := text(own)) is not None:
        key = key_text(row[own]) if layout.binary_key else key
        escaped = ((text(name) or "").replace("~", "~0").replace("/", "~1") for name in scope)
        key = "/".join((*escaped, key))
    if key is None and layout.optional_key:
        key = text(layout.identity)
    headers = json.dumps({reference(name).header: text(name) for name in layout.headers})
    metadata = text(layout.metadata) if layout.metadata else headers
    if layout.headers and layout.metadata:
        metadata = f"{RAW_PREFIX}{headers}{metadata or ''}"
    number = text(layout.sequence_nr) or "1"
    payload = text(layout.payload)
    raw = (
        *(key, int(number) if number.isdecimal() else number, None, 0, next(tags(), '"TAG"')),
        *(time_ms(text(layout.timestamp)) or 0, text(layout.event_type) or None, None, metadata),
    )
    body = None if payload is None else payload.encode(errors="surrogateescape")
    return RowMapper(layout)(raw, body)
