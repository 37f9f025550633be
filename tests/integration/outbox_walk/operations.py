"""The operator's steps, and the faults of the relay and the servers."""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from tests.compaction.cleaner import compact
from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Relay, draw_kill_point
from tests.integration import backups
from tests.integration.administration import Administrator
from tests.integration.cleaning import cleaner_of, release_read_log, table_of
from tests.integration.outbox_walk.application import Application
from tests.integration.outbox_walk.commands import Commands
from tests.integration.outbox_walk.ledger import Ledger
from tests.integration.outbox_walk.oracle import Delivery, Oracle
from tests.integration.outbox_walk.replay_oracle import ReplayOracle
from tests.integration.outbox_walk.table import KEYS, PARTITIONS, WalkedOutbox


class _Backup(NamedTuple):
    dump: bytes
    payload_column: str
    has_extra_column: bool


class Operator:
    def __init__(
        self,
        outbox: WalkedOutbox,
        ledger: Ledger,
        oracle: Oracle,
        commands: Commands,
        application: Application,
        rng: random.Random,
    ) -> None:
        self._outbox = outbox
        self._ledger = ledger
        self._oracle = oracle
        self._commands = commands
        self._application = application
        self._rng = rng
        self._backup: _Backup | None = None
        self._replays = 0

    # The configuration and the installation.

    def change_filter(self) -> None:
        topics = self._outbox.topics
        self._outbox.included = self._rng.choice([topics, topics[:1], topics[1:]])
        self._ledger.note(f"to {self._outbox.included}")
        self._outbox.reconfigure()

    def change_batch(self) -> None:
        self._outbox.batch_size = self._rng.choice([1, 2, 100])
        self._outbox.reconfigure()

    def reinstall(self) -> None:
        """Numbers that start again collide only after published rows have left a gap."""
        if self._rng.random() < 0.5:
            self._application.roll_back()
            self._application.write()
            self._commands.catch_up()
        self._commands.obey("uninstall")
        self._commands.obey("init")

    # The relay.

    def move_cursors(self, topic: str | None = None) -> None:
        """A relay that stops once it has caught up moves no cursor unless it finds rows."""
        self._application.write(keys=KEYS, topic=topic)
        self._commands.catch_up()

    def kill_relay(self) -> None:
        outbox = self._outbox
        kill_point = draw_kill_point(self._rng)
        self._commands.catch_up()  # a killed relay's session would delay every command
        self._application.write()
        outbox.bridge.log.write_text("")
        reader = TopicReader(outbox.servers, outbox.topics[0])  # the topic may have been deleted
        with Relay(outbox.bridge, "relay", "--until-caught-up") as relay:
            try:
                kill_point.wait(relay, lambda: reader.log_length(outbox.topics[0], PARTITIONS))
            except AssertionError:
                self._ledger.note(f"it has ended first, with {relay.exit_code}")
            relay.discard()
            self._commands.note_output(relay.printed())

    # The database.

    def lose_log(self) -> None:
        """With the trigger, its absence is what loses events."""
        outbox = self._outbox
        if outbox.variant.reads_log:
            backups.lose_log(outbox)
            return
        on_table = " ON outbox" if outbox.is_postgres else ""
        outbox.sql(f"DROP TRIGGER IF EXISTS bridge_outbox_copy{on_table}")

    def back_up(self) -> None:
        outbox = self._outbox
        self._backup = _Backup(backups.dump(outbox), outbox.payload_column, outbox.has_extra_column)

    def restore(self) -> None:
        """Rows that the backup lacks are gone, and an operator knows that."""
        outbox = self._outbox
        backups.restore(outbox, self._backup.dump)
        outbox.payload_column = self._backup.payload_column
        outbox.has_extra_column = self._backup.has_extra_column
        outbox.reconfigure()
        self._ledger.was_restored = True
        self._application.expect_reused_ids()
        restored = outbox.numbers_in_table()
        for event in self._ledger.events:
            event.is_cleaned = False
            event.is_deleted = event.number not in restored
            event.may_be_lost |= event.is_deleted
        self._commands.obey("init")

    # The topics.

    def delete_topic(self) -> None:
        """Events whose rows are gone go with it. Sometimes the server has dropped their log."""
        outbox = self._outbox
        self._oracle.judge_new_records()
        topics = sorted({delivery.stream.topic for delivery in self._oracle.retained})
        if not topics:
            return
        if outbox.variant.reads_log and self._rng.random() < 0.5:
            self.move_cursors()
            release_read_log(outbox, self.move_cursors)
        topic = self._rng.choice(topics)
        self._ledger.note(topic)
        Administrator(outbox.servers).delete_topic(topic)
        self._oracle.forget_topic(topic)

    def compact_topic(self) -> None:
        """Let the broker remove all superseded records and all tombstones."""
        [topic] = self._outbox.compacted
        if self._rng.random() < 0.7:
            self._commands.catch_up()
        self._oracle.judge_new_records()
        if any(delivery.stream.topic == topic for delivery in self._oracle.retained):
            compact(self._outbox.servers, topic, PARTITIONS)
            self._oracle.judge_new_records()
            self._ledger.note(f"left: {[delivery.number for delivery in self._oracle.retained]}")

    # Commands that compare the table with the topics.

    def reanchor(self) -> None:
        self._commands.obey("cursors", "reanchor", "--yes")

    def write_receipts(self) -> None:
        ended = self._outbox.bridge.end_of_call("verify", "--write-receipts")
        self._ledger.note(f"verify --write-receipts: {ended.code}")
        assert ended.code != 70, ended.err

    def replay(self) -> None:
        """Replay everything to a new topic, sometimes with unpublished rows, sometimes twice."""
        outbox = self._outbox
        self._commands.catch_up()
        if self._rng.random() < 0.5:
            self._application.write_overlapping()
        self._replays += 1
        target = f"{outbox.app}--replay-{self._replays:03}"
        includes_sent = outbox.variant.had_poller and self._rng.random() < 0.5
        flags = ["--include-sent"] if includes_sent else []
        command = ("replay", "--to", target, "--json", *flags)
        ended, decision = self._commands.obey(*command)
        self._ledger.note(" ".join(ended.out.split()))
        if self._rng.random() < 0.3:
            answer = ("--if-unknown", decision.answer) if decision else ()
            self._commands.obey(*command, *answer)
        replayed = [Delivery.of(record) for record in TopicReader(outbox.servers, target).read()]
        self._ledger.note(f"replayed: {[delivery.number for delivery in replayed]}")
        oracle = ReplayOracle(outbox, self._ledger, replayed, ended.json)
        oracle.judge_records(decision)
        oracle.judge_marked_row(includes_sent=includes_sent)
        oracle.judge_absences(self._oracle.retained)

    @contextmanager
    def clean_up_round(self) -> Iterator[None]:
        """List the old rows, run the block, and then delete the rows that may go."""
        outbox = self._outbox
        with table_of(outbox) as table:
            cleaner = cleaner_of(outbox, table)
            cleaner.step()
            table.close()  # its session would keep a restore from dropping the database
            yield
            before = outbox.numbers_in_table()
            cleaner.step()
        deleted = before - outbox.numbers_in_table()
        self._ledger.note(f"the clean-up has deleted {sorted(deleted)}")
        self._oracle.judge_clean_up(deleted)
