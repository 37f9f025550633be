"""Encode rows as the relay would, and compare them with the records that a poller made of them."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from bridge.admin.text import listed
from bridge.adopt.discover.sample import encoded_rows
from bridge.adopt.learning.documents import parsed
from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.pairing import Pair
from bridge.config import Config
from bridge.core.relay.batching import EncodedRow
from bridge.envelope.formats.exact_json import json_text
from bridge.envelope.outbound import OutboundRecord
from bridge.errors import shortened
from bridge.kafka.canonical_content import CanonicalContent, canonical_json, is_trace_header
from bridge.kafka.consume.ranges import LogRecord
from bridge.redact import redact

__all__ = ["TopicProof", "differing_headers", "prove"]


class TopicProof(NamedTuple):
    """The comparison of a topic's last records.

    Attributes:
        compared: the records whose rows were found.
        without_row: the others, whose rows are older or deleted, or that other producers sent.
        difference: the first one; None if all compared records were reproduced.
    """

    topic: str
    compared: int
    reproduced: int
    without_row: int
    difference: str | None

    @property
    def counts(self) -> str:
        """The result without any value of a row or a record."""
        text = f"{self.reproduced} of {self.compared} records of `{self.topic}` reproduced"
        if self.without_row:
            text += f" (no row was found for {self.without_row} more)"
        return text

    def __str__(self) -> str:
        difference = f"; first difference: {self.difference}" if self.difference else ""
        return f"{self.counts}{difference}"


def prove(config: Config, journal: str, evidence: Evidence) -> list[TopicProof]:
    """Compare each pair. Further headers, and a key where the poller has none, do no harm."""
    content = CanonicalContent(config, journal)
    differences: dict[str, list[str | None]] = {topic: [] for topic in evidence.record_counts}
    for pair, encoded in _encoded(config, journal, evidence):
        record = pair.record
        found = next(_differences(record, encoded, content), None)
        place = f"at offset {record.offset} of partition {record.partition}"
        differences[record.topic].append(f"{place}, {found}" if found else None)
    return [
        TopicProof(
            topic,
            compared=len(found),
            reproduced=found.count(None),
            without_row=evidence.record_counts[topic] - len(found),
            difference=next(filter(None, found), None),
        )
        for topic, found in differences.items()
    ]


def differing_headers(config: Config, journal: str, evidence: Evidence) -> list[str]:
    """Return the names of the poller's headers that the configuration does not reproduce."""
    content = CanonicalContent(config, journal)
    names: dict[str, None] = {}
    for pair, encoded in _encoded(config, journal, evidence):
        own = _headers(encoded.records[0]) if encoded.records else {}
        names |= dict.fromkeys(_other_headers(pair.record, own, content))
    return list(names)


def _encoded(
    config: Config, journal: str, evidence: Evidence
) -> Iterator[tuple[Pair, EncodedRow[OutboundRecord]]]:
    rows = [pair.row for pair in evidence.pairs]
    encoded = encoded_rows(config, journal, evidence.table, rows, evidence.partitions)
    return zip(evidence.pairs, encoded, strict=True)


def _differences(
    record: LogRecord, encoded: EncodedRow[OutboundRecord], content: CanonicalContent
) -> Iterator[str]:
    if encoded.problem:
        yield f"bridge would park the row: {redact(encoded.problem)}"
        return
    own = next((outbound for outbound in encoded.records if outbound.topic == record.topic), None)
    if own is None:
        topics = ", ".join(outbound.topic for outbound in encoded.records)
        yield f"bridge would send the row to {topics or 'no topic'}"
        return
    if record.key and record.key != own.key:
        yield _contrast("the key", _shown(record.key), _shown(own.key))
    theirs, ours = content.value(record.value), content.value(own.value)
    if theirs != ours:
        yield _value_difference(parsed(theirs), parsed(ours))
    headers = _headers(own)
    for name in _other_headers(record, headers, content):
        if not is_trace_header(name):
            shown = _shown(headers[name]) if name in headers else None
            yield _contrast(f"the header {name}", _shown(record.headers[name]), shown)
    if record.key and record.partition != own.partition:
        yield f"bridge would put the key in partition {own.partition} (see topics.partitioner)"


def _headers(record: OutboundRecord) -> dict[str, bytes]:
    """Return the headers as a consumer gets them."""
    return {
        name: value.encode() if isinstance(value, str) else value or b""
        for name, value in record.headers
    }


def _other_headers(
    record: LogRecord, own: Mapping[str, bytes], content: CanonicalContent
) -> Iterator[str]:
    for name, value in record.headers.items():
        if content.header(name, value) != content.header(name, own.get(name, b"")):
            yield name


def _value_difference(theirs: Any, ours: Any, path: Sequence[str] = ()) -> str:
    """Name the first member that differs."""
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for name in dict.fromkeys((*theirs, *ours)):
            if name not in theirs or name not in ours:
                texts = (json_text(side[name]) if name in side else None for side in (theirs, ours))
                contrast = _contrast(f"the member {'.'.join((*path, name))}", *texts)
                added = [other for other in ours if other not in theirs and other != name]
                return f"{contrast}, but {listed(added)}" if added and name in theirs else contrast
            if canonical_json(theirs[name]) != canonical_json(ours[name]):
                return _value_difference(theirs[name], ours[name], (*path, name))
    part = f"the member {'.'.join(path)}" if path else "the value"
    return _contrast(part, json_text(theirs), json_text(ours))


def _contrast(part: str, theirs: str | None, ours: str | None) -> str:
    has = "is absent" if theirs is None else f"is {shortened(redact(theirs))}"
    own = "none" if ours is None else shortened(redact(ours))
    return f"{part} {has}, and bridge would send {own}"


def _shown(data: bytes) -> str:
    return f'"{data.decode(errors="backslashreplace")}"'
