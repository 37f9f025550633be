"""Encode rows as the relay would, and compare them with the records that a poller made of them."""

from collections.abc import Iterator, Sequence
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
from bridge.kafka.canonical_content import canonical_json
from bridge.kafka.consume.ranges import LogRecord
from bridge.reconcile.content import ComparedRecord, ContentRules, form_of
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
    rules = ContentRules.of_poller(config, journal)
    differences: dict[str, list[str | None]] = {topic: [] for topic in evidence.record_counts}
    for pair, encoded in _encoded(config, journal, evidence):
        record = pair.record
        found = next(_differences(record, encoded, rules), None)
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
    # The learner decides about the headers of tracing.
    rules = ContentRules.of_poller(config, journal)._replace(is_ignored=lambda _: False)
    names: dict[str, None] = {}
    for pair, encoded in _encoded(config, journal, evidence):
        theirs, ours = _reduced(rules, pair.record, next(iter(encoded.records), None))
        differing = theirs.differing_headers(ours)
        names |= dict.fromkeys(name for name in pair.record.headers if name in differing)
    return list(names)


def _encoded(
    config: Config, journal: str, evidence: Evidence
) -> Iterator[tuple[Pair, EncodedRow[OutboundRecord]]]:
    rows = [pair.row for pair in evidence.pairs]
    encoded = encoded_rows(config, journal, evidence.table, rows, evidence.partitions)
    return zip(evidence.pairs, encoded, strict=True)


def _differences(
    record: LogRecord, encoded: EncodedRow[OutboundRecord], rules: ContentRules
) -> Iterator[str]:
    if encoded.problem:
        yield f"bridge would park the row: {redact(encoded.problem)}"
        return
    own = next((outbound for outbound in encoded.records if outbound.topic == record.topic), None)
    if own is None:
        topics = ", ".join(outbound.topic for outbound in encoded.records)
        yield f"bridge would send the row to {topics or 'no topic'}"
        return
    theirs, ours = _reduced(rules, record, own)
    if theirs.key != ours.key:
        yield _contrast("the key", _shown(record.key), _shown(own.key))
    if theirs.value != ours.value:
        yield _value_difference(parsed(theirs.value), parsed(ours.value))
    for name in sorted(theirs.differing_headers(ours), key=list(record.headers).index):
        shown = _shown(dict(own.headers).get(name))
        yield _contrast(f"the header {name}", _shown(record.headers[name]), shown)
    if theirs.key and theirs.partition != ours.partition:
        yield f"bridge would put the key in partition {own.partition} (see topics.partitioner)"


def _reduced(
    rules: ContentRules, record: LogRecord, own: OutboundRecord | None
) -> tuple[ComparedRecord, ComparedRecord]:
    """Return both records. The relay must not fill a header that the poller has left empty."""
    theirs = rules.reduce(record.partition, record.key, record.value, record.headers.items())
    if own is None:
        return theirs, theirs._replace(headers=[])
    ours = rules.reduce(own.partition, own.key, own.value, own.headers)
    return theirs, rules.in_form(ours, form_of(*record.headers, has_key=bool(record.key)))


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


def _shown(data: str | bytes | None) -> str | None:
    text = data.decode(errors="backslashreplace") if isinstance(data, bytes) else data
    return None if text is None else f'"{text}"'
