"""Detect that a first start would repeat rows that a relay has published under another ``app``.

The relay of another service may share a topic, and its headers look the same. So only the content
tells: its records are not the events of this table's rows. `is_same_event` does not fit here: it
presumes records of this table, while another service's ids and keys may well equal this one's.
"""

import time
from collections import defaultdict
from itertools import chain
from typing import Final, NamedTuple

from bridge.config import Config
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.errors import OperatorError
from bridge.journals.ports.outbox_table import OutboxTable
from bridge.kafka.consume.ranges import LogRecord
from bridge.kafka.factory import topic_names
from bridge.layouts import reference
from bridge.logs import get_logger
from bridge.records.cut_over import ID_HEADER, event_id_digest
from bridge.records.digest import stored_digests
from bridge.records.headers import time_text
from bridge.records.user_headers import header_name, own_headers, with_user_headers

__all__ = ["OtherRelays"]

_log = get_logger("bridge.relay")

_SCAN_S: Final = 30.0
"""Time limit for reading the table: a large backlog must not keep its relay from starting."""


class _Content(NamedTuple):
    """An event in a topic, without its key: a second attempt may take that from another column."""

    topic: str
    payload: int
    event_id: int | None
    time: str | None


class OtherRelays:
    """The records that relays with another ``ce_source`` have written to a journal's topics."""

    def __init__(self, config: Config, journal: str) -> None:
        self._name = journal
        self._journal = config.journals[journal]
        self._source = config.source_of(journal)
        self._is_source_chosen = ("journals", journal, "source") in config.origins
        self._limits = config.relay.page_limits.event
        self._names = topic_names(config, journal)
        layout = self._journal.effective_layout
        self._id_header = header_name(reference(layout.identity or "").header)
        self._has_time = layout.timestamp is not None
        self._sources_by_key: defaultdict[_Content, dict[bytes | None, str]] = defaultdict(dict)

    def add(self, record: LogRecord) -> None:
        """Remember another producer's record, if that producer is a relay."""
        headers = own_headers(record.headers)
        source = headers.get("ce_source")
        if source is None or "ce_tags" not in headers:
            return
        payload, _ = stored_digests(record.value, headers)
        event_id = headers.get(self._id_header) or headers.get(ID_HEADER)
        time_header = headers.get("ce_time") if self._has_time else None
        content = _Content(
            record.topic,
            payload,
            event_id_digest(event_id) if event_id else None,
            time_header.decode(errors="replace") if time_header else None,
        )
        self._sources_by_key[content][headers.get("ce_subject")] = source.decode(errors="replace")

    def require_other_events(self, table: OutboxTable) -> None:
        """Raise `OperatorError` if a record is the event of a row that the backfill would publish.

        Without an event id or a time, equal content proves nothing. Then the operator decides, by
        setting ``source``. A record with another key only causes a warning.
        """
        if not self._sources_by_key or self._journal.start == "now":
            return
        if doubt := self._compare(table):
            _log.warning(
                "rows_may_repeat",
                what=f"journal {self._name}: {doubt}",
                hint="if they came from this table under another `app`, the relay publishes its "
                "rows a second time. If they are another service's, nothing is wrong",
            )

    def _compare(self, table: OutboxTable) -> str | None:
        """Raise at the first row that has a record; return the reason for a warning, if any."""
        deadline, doubt = time.monotonic() + _SCAN_S, None
        for row in chain.from_iterable(table.events(self._limits, marked=False)):
            key = persistence_id_bytes(row.persistence_id)
            for content in self._contents_of(row) & self._sources_by_key.keys():
                source = self._sources_by_key[content].get(key)
                is_identified = content.event_id is not None or content.time is not None
                if source and (is_identified or not self._is_source_chosen):
                    raise self._refusal(content.topic, source, is_certain=is_identified)
                if source or is_identified:
                    doubt = f"topic {content.topic} has another relay's records that resemble rows"
            if time.monotonic() > deadline:
                return doubt or "its topics have another relay's records, and too many rows wait"
        return doubt

    def _contents_of(self, row: JournalRow) -> set[_Content]:
        """Return what the row's records would have; a trigger's record may lack the event id."""
        payload, _ = stored_digests(row.payload, {})
        event_id = dict(with_user_headers(row).metadata).get(self._id_header)
        digest = event_id_digest(event_id.encode(errors="replace")) if event_id else None
        row_time = time_text(row.timestamp_ms) if self._has_time else None
        return {
            _Content(topic, payload, known_id, row_time)
            for topic in self._names.of_tags(row.tags)
            for known_id in (digest, None)
        }

    def _refusal(self, topic: str, source: str, *, is_certain: bool) -> OperatorError:
        found = "rows" if is_certain else "the keys and payloads of rows"
        what = (
            f"journal {self._name}: topic {topic} already has {found} of this table, published "
            f"under another `app` (as {source}), and the relay would repeat them"
        )
        hint = (
            f"to continue the topic, set `source: {source}` in the journal, and run `bridge "
            "cursors reanchor`. To publish every row again, delete the topic, or choose another "
            "topics.name"
        )
        if not is_certain:
            hint += f". If they are another service's events, set `source: {self._source}`"
        return OperatorError(what, hint, code="take-over-refused")
