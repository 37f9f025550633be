"""The set-up that most users run: an outbox table that is read from the database's log."""

from bridge.layouts.model import Layout

__all__ = ["is_outbox_from_log"]


def is_outbox_from_log(layout: Layout, *, reads_log: bool) -> bool:
    """Return whether a journal is an outbox table that is read from the WAL or the binary log.

    An outbox table has no sequence numbers, and without a trigger nothing in the database assigns
    any. The code that tests this follows from that (decision 119):

    - The relay counts the events in the order of the log, and keeps the count in its cursor.
    - `bridge init` lists the existing rows in `bridge_before`, which gives them their numbers.
    - A row does not show its number. So a record carries the row's event id in a header, by which
      `verify` and a re-anchor match the two, and the clean-up needs a queue of the rows.
    - No row can be found by its number, and the application may have deleted it at once. So a
      parked event is copied to the dead-letter topic.
    """
    return reads_log and layout.sequence_nr is None
