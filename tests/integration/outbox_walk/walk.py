"""Draws a walk's steps from its seed, and runs them."""

import random
from collections.abc import Callable, Mapping

from tests.integration.outbox_walk.application import Application
from tests.integration.outbox_walk.commands import Commands
from tests.integration.outbox_walk.ledger import Ledger
from tests.integration.outbox_walk.operations import Operator
from tests.integration.outbox_walk.oracle import Oracle
from tests.integration.outbox_walk.table import WalkedOutbox

Weights = Mapping[Callable[[], None], float]


class Walk:
    """One seed's walk. `trace` has what happened."""

    def __init__(self, outbox: WalkedOutbox, seed: int) -> None:
        self._outbox = outbox
        self._rng = random.Random(seed)
        self._ledger = ledger = Ledger()
        self._oracle = oracle = Oracle(outbox, ledger)
        # Answers have their own generator, so that one more question changes no later step.
        self._commands = commands = Commands(outbox, ledger, oracle, random.Random(f"ask {seed}"))
        self._application = Application(outbox, ledger, commands, self._rng)
        self._operator = Operator(outbox, ledger, oracle, commands, self._application, self._rng)
        self.trace = ledger.trace

    def run(self, steps: int) -> None:
        self._install()
        for _ in range(steps):
            self._take_step({**self._weights(), self._clean_up: 6})
        self._finish()

    def _weights(self) -> Weights:
        application = self._application
        operator = self._operator
        return {
            application.write: 5,
            application.write_overlapping: 5,
            application.write_and_delete: 4,
            application.write_without_topic: 0.5,
            application.roll_back: 1,
            application.update: 1,
            application.delete: 1,
            application.rewrite_payloads: 2,
            application.redact_payloads: 1.5,
            application.restart_ids: 1.5,
            application.add_or_drop_column: 1,
            application.rename_payload: 1,
            application.write_elsewhere: 1,
            self._commands.catch_up: 2,
            operator.kill_relay: 1,
            operator.lose_log: 2.5,
            operator.change_batch: 0.5,
            operator.reinstall: 1,
            operator.change_filter: 4,
            operator.delete_topic: 2.5,
            operator.compact_topic: 5 if self._outbox.compacted else 0,
            operator.back_up: 1,
            operator.restore: 1.5,
            operator.reanchor: 1,
            operator.write_receipts: 1,
            operator.replay: 2,
        }

    def _take_step(self, weights: Weights) -> None:
        [step] = self._rng.choices(list(weights), list(weights.values()))
        self.trace.append(step.__name__.lstrip("_"))
        step()
        if step in self._misleading_steps() and self._rng.random() < 0.5:
            self._take_step({self._operator.reanchor: 3, self._operator.replay: 1})

    def _misleading_steps(self) -> list[Callable[[], None]]:
        """Return the steps that do harm only through a later comparison of rows and records."""
        application = self._application
        return [
            application.rewrite_payloads,
            application.redact_payloads,
            application.restart_ids,
            self._operator.compact_topic,
        ]

    def _install(self) -> None:
        """Start with rows for the backfill."""
        self._outbox.create()
        if self._outbox.variant.had_poller:
            self._application.write_marked_row()
        self._application.write()
        if self._rng.random() < 0.5:
            self._application.write_overlapping()
        self._commands.obey("init")
        self._operator.back_up()

    def _clean_up(self) -> None:
        """Run a round, with other steps between its listing and its deleting."""
        with self._operator.clean_up_round():
            self._take_step(self._weights())
            if self._rng.random() < 0.8:
                self._operator.move_cursors()
            if self._rng.random() < 0.2:
                self._take_step({self._operator.delete_topic: 1})

    def _finish(self) -> None:
        """Let bridge publish all that it can, and judge what is still absent."""
        self.trace.append("finish")
        self._outbox.included = self._outbox.topics
        self._outbox.reconfigure()
        self._commands.catch_up()
        with self._operator.clean_up_round():
            # New events in the compacted topic would supersede those that are lost.
            self._operator.move_cursors(topic=self._outbox.topics[1])
        if any(event.may_be_late for event in self._ledger.events):
            self._operator.reanchor()
        self._oracle.judge_absences()
