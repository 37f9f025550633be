"""Encode rows as the relay would, and compare them with the records that a poller made of them."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import filterfalse
from typing import Any, NamedTuple

from bridge.admin.text import listed
from bridge.adopt.discover.sample import encoded_rows
from bridge.adopt.learning.documents import parsed
from bridge.adopt.learning.evidence import MIN_WHOLE_PAIRS, Evidence
from bridge.adopt.learning.pairing import Pair
from bridge.adopt.learning.times import SENDING_MS
from bridge.config import Config
from bridge.core.model.rows import JournalRow
from bridge.core.plurals import count_of
from bridge.core.relay.batching import EncodedRow
from bridge.errors import shortened
from bridge.kafka.canonical_content import canonical_json, is_trace_header
from bridge.kafka.consume.ranges import LogRecord
from bridge.kafka.factory import topic_names
from bridge.layouts import reference
from bridge.reconcile.content import ComparedRecord, ContentRules, form_of
from bridge.records.formats.exact_json import json_text
from bridge.records.headers import CONTENT_TYPE_HEADER
from bridge.records.outbound import OutboundRecord
from bridge.redact import redact

__all__ = ["Contrast", "RecordComparer", "TopicProof", "differing_headers", "prove"]

_KEY = "the key"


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
        records = count_of(self.compared, "record")
        text = f"{self.reproduced} of {records} of `{self.topic}` reproduced"
        if self.without_row:
            text += f" (no row was found for {self.without_row} more)"
        return text

    def __str__(self) -> str:
        difference = f"; first difference: {self.difference}" if self.difference else ""
        return f"{self.counts}{difference}"


class Contrast(NamedTuple):
    """The `part` of a record that differs, and a `text` that quotes both sides."""

    part: str
    text: str

    @property
    def is_in_key(self) -> bool:
        return self.part == _KEY


class RecordComparer:
    """Compares both ways: the relay must neither lack a part of the poller's record, nor add one.

    It may add its own headers, the row's id, and a key where the poller has none.

    Args:
        partitions: a key must stay in its partition.
    """

    def __init__(self, config: Config, journal: str, *, partitions: bool = True) -> None:
        layout = config.journals[journal].effective_layout
        self._rules = ContentRules.of_poller(config, journal)
        self._id_headers = {reference(name).header for name in (layout.identity, layout.id) if name}
        self._has_event_times = config.records_of(journal).timestamp == "event"
        self._compares_partitions = partitions

    def canonical_value(self, value: bytes | None) -> bytes | None:
        """Return a form in which values that agree are equal."""
        return self._rules.reduce(0, None, value, ()).value

    def difference(self, record: LogRecord, encoded: EncodedRow[OutboundRecord]) -> Contrast | None:
        """Return the first difference between a record and that of its row."""
        if encoded.problem:
            return Contrast("being sent", f"bridge would park the row: {redact(encoded.problem)}")
        own = next((one for one in encoded.records if one.topic == record.topic), None)
        if own is None:
            topics = ", ".join(outbound.topic for outbound in encoded.records)
            return Contrast("the topic", f"bridge would send the row to {topics or 'no topic'}")
        return next(self._differences(record, own, encoded.source), None)

    def _differences(
        self, record: LogRecord, own: OutboundRecord, row: JournalRow | None
    ) -> Iterator[Contrast]:
        theirs, ours = _reduced(self._rules, record, own)
        if theirs.key != ours.key:
            yield _contrast(_KEY, _shown(record.key), _shown(own.key))
        if theirs.value != ours.value:
            yield _value_difference(parsed(theirs.value), parsed(ours.value))

        headers = dict(own.headers)
        differing = sorted(theirs.differing_headers(ours), key=list(record.headers).index)
        added = [name for name in headers if headers[name] and name not in record.headers]
        for name in (*differing, *filterfalse(self._is_own, added)):
            shown = _shown(record.headers.get(name)), _shown(headers.get(name))
            yield _contrast(f"the header {name}", *shown)

        apart_ms = abs(row.timestamp_ms - (record.timestamp_ms or 0)) if row else 0
        if self._has_event_times and apart_ms > SENDING_MS:
            text = "the record has the time of sending, not the event's (see records.timestamp)"
            yield Contrast("the record's time", text)
        if self._compares_partitions and theirs.key and theirs.partition != ours.partition:
            text = f"bridge would put the key in partition {own.partition} (see topics.partitioner)"
            yield Contrast("the partition", text)

    def _is_own(self, header: str) -> bool:
        is_envelope = header.startswith(("ce_", "bridge_")) or header == CONTENT_TYPE_HEADER
        return is_envelope or header in self._id_headers or is_trace_header(header)


def prove(
    config: Config, journal: str, evidence: Evidence, *, partitions: bool = True
) -> list[TopicProof]:
    """Compare each pair; see `RecordComparer`."""
    comparer = RecordComparer(config, journal, partitions=partitions)
    reproduced, differing = Counter[str](), defaultdict[str, list[tuple[Pair, Contrast]]](list)
    for pair, encoded in _encoded(config, journal, evidence):
        if contrast := comparer.difference(pair.record, encoded):
            differing[pair.record.topic].append((pair, contrast))
        else:
            reproduced[pair.record.topic] += 1

    proofs, names = [], topic_names(config, journal)
    for topic, records in evidence.record_counts.items():
        found = [] if _may_be_chance([pair for pair, _ in differing[topic]]) else differing[topic]
        compared = reproduced[topic] + len(found)
        first = _at_its_place(*found[0]) if found else None
        if topic in evidence.with_tombstones and not names.is_compacted(topic):
            first = first or (
                "the topic has records without a value, and bridge would park their rows; add "
                f"`topics: {{compacted: [{topic}]}}` at the top level of the configuration"
            )
        proofs.append(TopicProof(topic, compared, reproduced[topic], records - compared, first))
    return proofs


def _may_be_chance(pairs: Sequence[Pair]) -> bool:
    """A record whose own row is gone may have been paired with another row of its short payload."""
    is_certain = any(pair.is_distinctive or pair.is_whole for pair in pairs)
    return not is_certain and len(pairs) < MIN_WHOLE_PAIRS


def _at_its_place(pair: Pair, contrast: Contrast) -> str:
    return f"at offset {pair.record.offset} of partition {pair.record.partition}, {contrast.text}"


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


def _reduced(
    rules: ContentRules, record: LogRecord, own: OutboundRecord | None
) -> tuple[ComparedRecord, ComparedRecord]:
    """Return both records. The relay must not fill a header that the poller has left empty."""
    theirs = rules.reduce(record.partition, record.key, record.value, record.headers.items())
    if own is None:
        return theirs, theirs._replace(headers=[])
    ours = rules.reduce(own.partition, own.key, own.value, own.headers)
    return theirs, rules.in_form(ours, form_of(*record.headers, has_key=bool(record.key)))


def _value_difference(theirs: Any, ours: Any, path: Sequence[str] = ()) -> Contrast:
    """Name the first member that differs."""
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for name in dict.fromkeys((*theirs, *ours)):
            if name not in theirs or name not in ours:
                texts = (json_text(side[name]) if name in side else None for side in (theirs, ours))
                contrast = _contrast(f"the member {'.'.join((*path, name))}", *texts)
                added = [other for other in ours if other not in theirs and other != name]
                if added and name in theirs:
                    return contrast._replace(text=f"{contrast.text}, but {listed(added)}")
                return contrast
            if canonical_json(theirs[name]) != canonical_json(ours[name]):
                return _value_difference(theirs[name], ours[name], (*path, name))
    part = f"the member {'.'.join(path)}" if path else "the value"
    return _contrast(part, json_text(theirs), json_text(ours))


def _contrast(part: str, theirs: str | None, ours: str | None) -> Contrast:
    has = "is absent" if theirs is None else f"is {shortened(redact(theirs))}"
    own = "none" if ours is None else shortened(redact(ours))
    return Contrast(part, f"{part} {has}, and bridge would send {own}")


def _shown(data: str | bytes | None) -> str | None:
    text = data.decode(errors="backslashreplace") if isinstance(data, bytes) else data
    return None if text is None else f'"{text}"'
