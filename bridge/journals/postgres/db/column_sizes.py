"""SQL that measures a row's variable-length columns, and withholds large values from a page."""

from collections.abc import Mapping

from psycopg import sql

from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table_expressions import stored_bytes
from bridge.layouts import Layout

__all__ = ["ContentColumns"]

_JOINED = {
    "payload": "payload_value",
    "tags": "tags_value",
    "event_type": "type_value",
    "content_type": "media_value",
    "metadata": "metadata_value",
    "id_size": "id_size",
}
_STRINGS = ("tags", "event_type", "content_type", "metadata")
_OWN = {
    "payload": "payload",
    "tags": "array_to_json(tags)::text",
    "event_type": "event_type",
    "content_type": "content_type",
    "metadata": "nullif(metadata, '{}')::text",
    "id_size": "octet_length(persistence_id)",
}
_THIRD_PARTY = {**_OWN, "tags": "tags", "content_type": "NULL::text", "metadata": "metadata"}
_BINARY_TYPE = "CASE WHEN binary_payload IS NOT NULL THEN 'application/octet-stream' END"


class ContentColumns:
    """Fragments for statements with parameters, over one of `table_expressions`.

    Args:
        as_bytes: select strings as bytes in the database's encoding.

    Attributes:
        raw_row: the columns of a raw row before its sort key; needs `join` and the parameter
            `inline_bytes`.
        inlined_join: faster than `join` for the outbox, whose values need no conversion.
        raw_row_without_join: the same for rows that are in no table; it converts values repeatedly.
    """

    def __init__(self, layout: Layout, *, as_bytes: bool) -> None:
        self._layout = layout
        self._as_bytes = as_bytes
        values = dict(_OWN if layout.is_own else _THIRD_PARTY)
        if layout.binary_payload:
            values["content_type"] = _BINARY_TYPE
        self._joined = self._parts(_JOINED)
        self.join = sql.SQL(_fill("content", **values, once="OFFSET 0"))
        self.inlined_join = sql.SQL(_fill("content", **values, once=""))
        location = self._string("location::text")
        self.raw_row = sql.SQL(_fill("raw_row", **self._joined, location=location))
        self.raw_row_without_join = sql.SQL(
            _fill("raw_row", **self._parts(values), location="NULL")
        )

    def large_row(self, table: sql.Composable, found: sql.Composable) -> str:
        """Return the query for the `Content` of the rows that meet the condition `found`."""
        around = {"table": table, "found": found, "content": self.join}
        texts = {name: part.as_string(None) for name, part in around.items()}
        return _fill("large_row", **self._joined, **texts)

    def _parts(self, values: Mapping[str, str]) -> dict[str, str]:
        layout, payload = self._layout, values["payload"]
        payload_size = _fill("payload_size", payload=payload)
        if not layout.binary:
            payload = stored_bytes(payload) if self._as_bytes else f"convert_to({payload}, 'UTF8')"
        if layout.binary_payload:
            payload = f"coalesce(binary_payload, {payload})"
            payload_size = f"coalesce(octet_length(binary_payload), {payload_size})"
        sizes = {"payload_size": payload_size, "metadata_size": _fill("metadata_size", **values)}
        return {
            **{name: self._string(values[name]) for name in _STRINGS},
            **sizes,
            "size": _fill("size", **sizes, id_size=values["id_size"]),
            "payload_bytes": payload,
            "time": f'"{layout.time_alias}"',
        }

    def _string(self, value: str) -> str:
        return stored_bytes(value) if self._as_bytes else value


def _fill(name: str, **values: str) -> str:
    return load("read")[name].format(**values)
