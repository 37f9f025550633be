"""The parts of a simulated shard whose journal has no sequence numbers."""

from dataclasses import replace

from bridge.core.model.numbering import counted, last_number, with_numbers
from bridge.errors import UnavailableError
from bridge.records.event_copies import copied_number, copied_rows
from tests.doubles.kafka.adapters import translated_errors


class WithoutNumbers:
    """A reader of a log that hides the writers' numbers, and cannot find a row again."""

    def __init__(self, journal):
        self._journal = journal

    def __getattr__(self, name):
        return getattr(self._journal, name)

    def attach(self, cursor):
        return replace(self._journal.attach(cursor), recent=())

    def read(self, position, *, settle):
        page = self._journal.read(position, settle=settle)
        return counted(replace(page, rows=with_numbers(page.rows, last_number(page.window) + 1)))

    def read_entity(self, *_):
        return [], False


class MemoryEventCopies:
    """See `bridge.kafka.state.event_copies.KafkaEventCopies`; it fails where that one waits."""

    def __init__(self, broker, topic):
        self._broker = broker
        self._topic = topic

    def events(self, persistence_id, first):
        for partition in range(self._topic.partitions):
            at = self._topic.name, partition
            with translated_errors("reading the dead letters"):
                if self._broker.end(*at) > self._broker.stable(*at):
                    raise UnavailableError(f"{at}: an open transaction hides the later records")
                records = self._broker.committed(*at)
            own = [one for one in records if one.key == persistence_id.encode()]
            pairs = [({n: v.encode() for n, v in one.headers}, one.value) for one in own]
            yield from copied_rows(one for one in pairs if (copied_number(one[0]) or 0) >= first)
