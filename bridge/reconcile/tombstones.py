"""Recognize the rows that become tombstones in a compacted topic."""

from bridge.admin.context import JournalContext
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.records.digest import stored_digests
from bridge.records.json_null import JSON_NULL, is_json_null

__all__ = ["Tombstones"]


class Tombstones:
    """NULL and JSON's null are. So is an empty payload, if the format follows Debezium in that."""

    def __init__(self, context: JournalContext) -> None:
        records = context.config.records_of(context.name)
        also_empty = records.format == "debezium" and records.debezium.tombstones
        self._payloads = (None, b"") if also_empty else (None,)
        self.digests = [stored_digests(payload, {})[0] for payload in (*self._payloads, JSON_NULL)]

    def __contains__(self, row: JournalRow) -> bool:
        if isinstance(row, UnreadableRow):
            return False
        return row.payload in self._payloads or is_json_null(row.payload, row.content_type)
