"""Turn sampled rows into records. The relay's own code converts and encodes them."""

import json
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from bridge.adopt.discover.guessing import time_ms
from bridge.adopt.discover.proposal import JOURNAL, Proposal
from bridge.adopt.discover.tables import SampledRow, TableFacts, key_text, text_at
from bridge.config import Config
from bridge.core.model.rows import JournalRow
from bridge.core.relay.batching import EncodedRow
from bridge.errors import shortened
from bridge.journals.shared.rows.mapper import RAW_PREFIX, RowMapper
from bridge.kafka.factory import topic_names
from bridge.kafka.record_formats import formatter_of
from bridge.layouts import FixedTags, Layout, TagColumn, reference
from bridge.layouts.references import SCHEMA, TABLE
from bridge.records.encoder import RowEncoder
from bridge.records.outbound import OutboundRecord
from bridge.records.topic_facts import unlimited_topic
from bridge.redact import redact

__all__ = ["encoded_rows", "sample_record"]

_OWN_PREFIXES: Final = ("ce_", "bridge_")


def sample_record(proposal: Proposal) -> tuple[list[str], list[str]]:
    """Return the lines that describe one record, and why other sampled rows would be parked."""
    encoded = encoded_rows(proposal.config, JOURNAL, proposal.table, proposal.table.rows, {})
    placed = proposal.records.get("headers", {})
    problems = [redact(str(row.problem)) for row in encoded if row.problem]
    for record in (record for row in encoded for record in row.records):
        headers = dict(record.headers)
        names = (name for name in headers if name in placed or not name.startswith(_OWN_PREFIXES))
        own = [f"{name}={_header_text(headers[name])}" for name in names]
        parts = {
            "topic": record.topic,
            "key": record.key.decode(),
            "type": str(headers["ce_type"]),
            "headers": ", ".join([*own, "ce_*"]),
            "value": (record.value or b"").decode(errors="backslashreplace"),
        }
        return [f"{name}: {shortened(redact(text))}" for name, text in parts.items()], problems
    return [], problems


def encoded_rows(
    config: Config,
    journal: str,
    table: TableFacts,
    rows: Sequence[SampledRow],
    partitions: Mapping[str, int],
) -> list[EncodedRow[OutboundRecord]]:
    """Encode rows for topics without limits.

    Args:
        partitions: the partition count of each topic; another topic has one.
    """
    layout, source = config.journals[journal].effective_layout, config.source_of(journal)
    events = [_journal_row(layout, table, row) for row in rows]
    formatter = formatter_of(config, journal, source)
    names = topic_names(config, journal)
    encoder = RowEncoder(names, source, event_times=False, formatter=formatter)
    topics = {
        name: unlimited_topic(name, partitions.get(name, 1)) for name in encoder.topics_of(events)
    }
    return encoder.encode(events, topics, 0)


def _journal_row(layout: Layout, table: TableFacts, row: SampledRow) -> JournalRow:
    """Do for one row what the backends' SQL does."""
    row = {**row, SCHEMA: table.schema, TABLE: table.name}
    text = partial(text_at, row)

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
    headers = json.dumps({header: text(name) for header, name in layout.carried.items()})
    metadata = text(layout.metadata) if layout.metadata else headers
    if layout.carried and layout.metadata:
        metadata = f"{RAW_PREFIX}{headers}{metadata or ''}"
    number = text(layout.sequence_nr) or "1"
    payload = text(layout.payload)
    raw = (
        *(key, int(number) if number.isdecimal() else number, None, 0, next(tags(), '"TAG"')),
        *(time_ms(text(layout.timestamp)) or 0, text(layout.event_type) or None, None, metadata),
    )
    body = None if payload is None else payload.encode(errors="surrogateescape")
    return RowMapper(layout)(raw, body)


def _header_text(value: str | bytes | None) -> str:
    if isinstance(value, bytes):
        return value.decode("utf-8", "backslashreplace")
    return "(null)" if value is None else value
