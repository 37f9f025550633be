"""The checks before a relay continues a poller's topics: no event twice, and no key moved."""

from collections.abc import Collection, Iterable, Sequence
from contextlib import closing
from itertools import chain, filterfalse, islice
from typing import Final

from bridge.config import Config
from bridge.core.clean_up import CleanUpReport
from bridge.core.model.cursor import Cursor
from bridge.core.model.partitioners import KEY_HASHES
from bridge.core.plurals import agreeing, count_of
from bridge.errors import OperatorError
from bridge.journals.ports.outbox_table import REPORT_KEY, Marks, OutboxTable
from bridge.journals.registry import open_outbox_table
from bridge.journals.shared.poller_note import PollerNote, mark_of, parse_note
from bridge.kafka.admin.topic_identity import cursor_lost, possible_tag_topics, require_empty_topics
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.consume.ranges import LogRecord
from bridge.kafka.consume.tail import last_records
from bridge.kafka.factory import literal_tags, topic_names
from bridge.layouts import SentMark
from bridge.logs import get_logger
from bridge.records.topic_facts import TopicFacts
from bridge.relay.former_app import OtherRelays
from bridge.relay.unmarked_poller import UnmarkedPoller, first_events

__all__ = ["TakeOver", "require_no_overtaken_rows"]

_log = get_logger("bridge.relay")

_TAG_ROWS: Final = 100_000
_TAG_PAGES: Final = 10

_START_AFRESH: Final = (
    "stop the poller, then run `bridge uninstall --drop-events` and `bridge init`, which finds "
    "the unsent rows in the table again; give it --relay-role if the relay has its own role"
)


class TakeOver:
    """Checks a journal that has ``columns.sent``. Its methods raise `BridgeError`."""

    def __init__(self, config: Config, journal: str, brokers: Brokers) -> None:
        self._config = config
        self._name = journal
        self._brokers = brokers
        self._names = topic_names(config, journal)

    def require_first_start(self) -> None:
        """Require that a relay without a cursor would repeat no event, and move no key."""
        config, sent = self._config, self._config.journals[self._name].effective_layout.sent
        with closing(open_outbox_table(config, self._name)) as table:
            if table.has_had_cursor():  # so they are lost, or the topics were reset
                require_empty_topics(self._brokers.topics, self._names, f"{config.app}--")
                return
            self._require_foreign_topics(table)
            self._require_stopped_poller(table)
            require_no_overtaken_rows(self._name, table, sent, _START_AFRESH)

    def is_handed_back(self, cursors: Sequence[Cursor]) -> bool:
        """Return whether the cursors are a removed installation's, and a poller has run since."""
        if not (cursors and self._config.journals[self._name].replaces_poller):
            return False
        with closing(open_outbox_table(self._config, self._name)) as table:
            if table.has_had_cursor() or _note_in(table) is None:
                return False
            topics = self._known_topics(table)
        left_ms = max(cursor.committed_at_ms for cursor in cursors)
        return any(self._has_others(self._keys_and_headers(topic), left_ms) for topic in topics)

    def require_stopped_poller(self) -> None:
        """Raise `OperatorError` if the poller has sent rows since `bridge init`."""
        with closing(open_outbox_table(self._config, self._name)) as table:
            self._require_stopped_poller(table)

    def require_same_partitions(self, topic: TopicFacts) -> None:
        """Raise `OperatorError` if the relay would put keys in other partitions or topics."""
        self._require_same_names([topic.name])
        if records := self._keys_and_headers(topic):
            self._require_placement(topic, records)
            with closing(open_outbox_table(self._config, self._name)) as table:
                self._warn_of_other_producer(topic, records, _note_in(table))

    def require_same_routes(self, topics: Collection[str]) -> None:
        """Like `require_same_partitions`, but the poller may have run since `bridge init`."""
        self._require_same_names(topics)
        for topic in self._brokers.topics.facts(topics).values():
            self._require_placement(topic, self._keys_and_headers(topic))

    def running_poller(self, topics: Iterable[TopicFacts]) -> str | None:
        """Describe a sign that the poller has run beside the relays, which write these topics."""
        sent = self._config.journals[self._name].effective_layout.sent
        with closing(open_outbox_table(self._config, self._name)) as table:
            if (note := _note_in(table)) is None or note.mark != mark_of(sent):
                return None
            if sent is not None and not self._has_own_marks(table):
                return _marked_since(sent, note, table.marks())
        for topic in topics:
            if self._has_others(self._keys_and_headers(topic), note.time_ms):
                return f"another producer has written to topic {topic.name} after `bridge init`"
        return None

    def _has_own_marks(self, table: OutboxTable) -> bool:
        """Return whether the relays mark rows, or have done so. Marks then show no poller."""
        report = CleanUpReport.parse(table.stored(REPORT_KEY))
        return self._config.journals[self._name].mark_sent or report.marked > 0

    def _require_foreign_topics(self, table: OutboxTable) -> None:
        tags = table.tags(_TAG_ROWS, self._config.topics.max_topics)
        self._require_same_names(self._names.of_tags(tuple(tags)))
        other_relays = OtherRelays(self._config, self._name)
        poller = UnmarkedPoller(self._config, self._name)
        for topic in self._brokers.topics.facts(self._topics(tags)).values():
            records = []
            for record in last_records(self._brokers.settings, [topic]):
                if self._is_own(record):
                    raise cursor_lost(topic.name)
                other_relays.add(record)
                poller.add(record)
                records.append(record._replace(value=None))
            self._require_placement(topic, records)
        other_relays.require_other_events(table)
        poller.require_unsent_rows(table)

    def _require_same_names(self, topics: Iterable[str]) -> None:
        """A poller does not escape a tag, so consumers may be waiting on another topic."""
        escaped = {
            plain: topic for topic in topics if (plain := self._names.unescaped(topic)) != topic
        }
        if escaped and (existing := escaped.keys() & self._brokers.topics.existing()):
            plain = min(existing)
            raise OperatorError(
                f"events for the existing topic {plain} would go to {escaped[plain]}",
                f"add `{self._names.tag_of(escaped[plain])}: {plain}` to topics.map",
                code="take-over-refused",
            )

    def _is_own(self, record: LogRecord) -> bool:
        return record.headers.get("ce_source") == self._config.source_of(self._name).encode()

    def _has_others(self, records: Iterable[LogRecord], after_ms: int) -> bool:
        """Return whether another producer has written one of the records after a time."""
        others = filterfalse(self._is_own, records)
        return any((record.timestamp_ms or 0) > after_ms for record in others)

    def _warn_of_other_producer(
        self, topic: TopicFacts, records: Iterable[LogRecord], note: PollerNote | None
    ) -> None:
        """A poller that deletes its rows leaves no other trace. But a topic may be shared."""
        if note is not None and self._has_others(records, note.time_ms):
            _log.warning(
                "poller_may_be_running",
                topic=topic.name,
                hint="if that was the poller, its events are published again. Before the first "
                f"start, {_START_AFRESH}",
            )

    def _topics(self, tags: Sequence[str]) -> Iterable[str]:
        """A template without a fixed part matches all topics, so only known tags count there."""
        if self._names.matches_any_topic:
            return self._names.of_tags((*tags, *literal_tags(self._config, self._name)))
        return possible_tag_topics(self._brokers.topics, self._names, f"{self._config.app}--")

    def _keys_and_headers(self, topic: TopicFacts) -> list[LogRecord]:
        return [
            record._replace(value=None) for record in last_records(self._brokers.settings, [topic])
        ]

    def _known_topics(self, table: OutboxTable) -> list[TopicFacts]:
        """Return the existing topics that the table's rows or the waiting events may go to."""
        tags = [*table.tags(_TAG_ROWS, self._config.topics.max_topics)]
        if self._names.matches_any_topic:  # a poller that deletes leaves the table empty
            with closing(first_events(self._config, self._name)) as pages:
                rows = chain.from_iterable(islice(pages, _TAG_PAGES))
                tags += {tag for row in rows for tag in row.tags}
        return list(self._brokers.topics.facts(self._topics(tags)).values())

    def _require_stopped_poller(self, table: OutboxTable) -> None:
        sent, note = self._config.journals[self._name].effective_layout.sent, _note_in(table)
        if sent is None:
            what = note and self._sent_since(table, note)
        elif note is not None and note.mark == mark_of(sent):
            what = _marked_since(sent, note, table.marks())
        else:
            what = "`bridge init` ran without this `columns.sent`"
        if what:
            raise OperatorError(
                f"journal {self._name}: {what}, so sent events may be published again",
                _START_AFRESH,
                code="take-over-refused",
            )

    def _sent_since(self, table: OutboxTable, note: PollerNote) -> str | None:
        """A poller that deletes its rows leaves a trace only in the topics, which may be shared."""
        poller = UnmarkedPoller(self._config, self._name)
        records = last_records(self._brokers.settings, self._known_topics(table))
        for record in filterfalse(self._is_own, records):
            if (record.timestamp_ms or 0) > note.time_ms:
                poller.add(record)
        return "the poller has sent rows after `bridge init`" if poller.has_sent_events() else None

    def _require_placement(self, topic: TopicFacts, records: Iterable[LogRecord]) -> None:
        keys = {(record.key, record.partition) for record in records if record.key}
        moved = {
            name: sum(key_hash(key) % topic.partitions != partition for key, partition in keys)
            for name, key_hash in KEY_HASHES.items()
        }
        configured = self._config.topics_of(self._name).partitioner
        if not moved[configured]:
            return
        counted, lie = count_of(len(keys), "key"), agreeing(moved[configured], "lies", "lie")
        what = (
            f"topic {topic.name}: {moved[configured]} of its last {counted} {lie} in other "
            f"partitions than topics.partitioner {configured} picks, so their order would break"
        )
        if fitting := [name for name, count in moved.items() if not count]:
            hint = (
                f"set topics.partitioner: {fitting[0]}, which keeps them where they are. It "
                "applies to all of the journal's topics, and moves the keys of those in use"
            )
        elif self._names_partitioner():
            _log.warning("keys_move", topic=topic.name, error=what)
            return
        else:
            hint = (
                "no partitioner of bridge's fits: let the consumers read the topic to its end, "
                "then accept the move by setting topics.partitioner to any value"
            )
        raise OperatorError(what, hint, code="take-over-refused")

    def _names_partitioner(self) -> bool:
        sections = (self._config.topics, self._config.journals[self._name].topics)
        return any(
            section is not None and "partitioner" in section.model_fields_set
            for section in sections
        )


def require_no_overtaken_rows(
    journal: str, table: OutboxTable, sent: SentMark | None, then: str
) -> None:
    """Raise `OperatorError` if a row would follow newer events of its key. `then` ends the hint."""
    if keys := [key for key, _ in (table.overtaken_keys() if sent else ())]:
        counted = count_of(len(keys), "key has", "keys have")
        raise OperatorError(
            f"journal {journal}: {counted} an unsent row before a sent one, so an older event "
            f"would follow the newer: {', '.join(map(repr, keys[:5]))}",
            "mark each row as sent whose key has a later sent row, and write it again as a new row "
            f"if consumers still need it; {then}",
            code="take-over-refused",
        )


def _note_in(table: OutboxTable) -> PollerNote | None:
    return parse_note(table.noted_marks())


def _marked_since(sent: SentMark, note: PollerNote, now: Marks) -> str | None:
    """Old marked rows may be deleted meanwhile, so the newest one is compared too."""
    if now.sent > note.sent or now.newest > note.newest:
        return f"rows were marked as sent in {sent.column} after `bridge init`"
    return None
