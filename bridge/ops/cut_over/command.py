"""Execute a cut-over, once the connector or the poller has stopped."""

import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import replace

from bridge.admin.context import JournalContext
from bridge.admin.cursor_reset import CursorReset
from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.errors import SetupError
from bridge.journals.registry import open_outbox_state, renumbering_of, trigger_numbers_events
from bridge.journals.trigger.renumbering import Renumbering
from bridge.kafka.client.brokers import brokers_of
from bridge.ops.cut_over.connector.plan import ConnectorPlan, connector_record
from bridge.ops.cut_over.plan import Choices, CutOverPlan, refusal
from bridge.ops.cut_over.poller.detection import is_from_poller, named_topics
from bridge.ops.cut_over.poller.plan import PollerPlan, SecondPollerPlan
from bridge.reconcile.topics import read_records
from bridge.reconcile.verdict import IfUnknown
from bridge.records.cut_over import POLLER_NOTE, CutOver
from bridge.records.parked_codec import ParkedLedger
from bridge.relay.take_over import TakeOver

__all__ = ["CutOverCommand", "is_cut_over"]

_STOP_IT = "stop the {}, so that it does not restart, and run `bridge cut-over` again"


def is_cut_over(config: Config, journal: str) -> bool:
    """Return whether a cut-over has finished, and the connector has written nothing since.

    Raises:
        BridgeError: the database or the brokers cannot be read.
    """
    context = JournalContext(config, journal, brokers_of(config))
    found = CutOver.from_notes(context.ledger().notes)
    if found is None or not found.finished:
        return False
    if _is_handed_back(context, [stored.cursor for stored in context.cursors()]):
        return False
    return connector_record(context, found) is None


class CutOverCommand(CursorReset):
    """Publishes the events that the connector or the poller has not, and creates the cursors.

    Args:
        past_init, if_unknown, accept_differences: see `Choices`.
        quiet_period_s: how long the connector must have written nothing.

    Attributes:
        report: the counts of events.
        producer: ``connector`` or ``poller``.

    Raises:
        SetupError: the journal is not read in a way that allows a cut-over.
        FencedError: relays are running.
        OperatorError: records and events cannot be matched, or a relay has run already.
        BridgeError: the database or the brokers cannot be read.
    """

    def __init__(
        self,
        config: Config,
        journal: str,
        *,
        past_init: bool,
        if_unknown: IfUnknown | None,
        quiet_period_s: float,
        accept_differences: bool = False,
    ) -> None:
        backfill = config.journals[journal].start == "beginning"  # the context has another `start`
        super().__init__(_reading_everything(config, journal), journal, needs_old_rows=backfill)
        ledger = self._context.ledger()
        self._is_second = _is_handed_back(self._context, self._cursors)
        if self._cursors and not self._is_second and CutOver.from_notes(ledger.notes) is None:
            raise refusal(
                journal,
                "it has cursors already, so a relay or `bridge cursors reanchor` has run",
                "a cut-over comes before the relay's first start. If the relay has published "
                f"nothing that you need, delete the topics {config.app}--{journal}--*",
            )
        self._ledger = ledger
        self._choices = Choices(past_init, if_unknown, backfill, accept_differences)
        self._compare()
        self._quiet_until = time.monotonic() + quiet_period_s
        self.report = self._plan.report
        self.producer = self._plan.producer

    def check(self) -> None:
        """Raise `OperatorError` if records differ, the connector writes, or events may be lost."""
        self._plan.require_same_records()
        time.sleep(max(0.0, self._quiet_until - time.monotonic()))
        self._require_stopped("is still running", has_cursors=False)
        self._plan.require_safe()

    def run(self) -> None:
        """Publish the pending events. Afterwards relays can start.

        Raises:
            OperatorError: see `check`.
            BridgeError: a step failed; running the command again resumes there.
        """
        self.check()
        if self._is_second and self._raise_trigger_numbers():
            self.close()
            self._compare()
            self._plan.require_safe()
        origin = {POLLER_NOTE: b"true"} if isinstance(self._plan, PollerPlan) else {}
        self._begin(origin | self._plan.cut_over.notes())
        # That has fenced any other copy of this command, whose records the plan would lack.
        spans = self._plan.later_spans()
        later = read_records(self._context.brokers.settings, spans, source=self._context.source)
        if not all(record.is_foreign for record in later):
            hint = _STOP_IT.format(self.producer)
            raise refusal(self._context.name, "its topics were written to meanwhile", hint)
        self._publish(self._plan.row_filter)
        self._require_stopped(
            "ran during the cut-over, so events may be duplicated", has_cursors=True
        )
        self._finish(replace(self._plan.cut_over, finished=True).notes())

    def close(self) -> None:
        """Delete the temporary index."""
        self._plan.close()

    def _compare(self) -> None:
        self._plan = self._make_plan(self._ledger, self._choices)
        with ExitStack() as on_failure:
            on_failure.callback(self.close)
            self._plan.compare()
            on_failure.pop_all()

    def _raise_trigger_numbers(self) -> bool:
        """A new trigger counts from 1, and a projection would take its events for duplicates."""
        config, name = self._context.config, self._context.name
        if not trigger_numbers_events(config, name) or renumbering_of(config, name):
            return False
        if state := open_outbox_state(config, name):
            with closing(state):
                state.renumber(Renumbering(offset=time.time_ns() // 1_000))
        return True

    def _make_plan(self, ledger: ParkedLedger, choices: Choices) -> CutOverPlan:
        context, start = self._context, self._start.cursor
        if self._is_second:
            named = named_topics(context, start)
            return SecondPollerPlan(context, start, ledger, choices, named)
        if context.journal.replaces_poller_without_mark:
            named = named_topics(context, start)
            if is_from_poller(context, ledger.notes, named):
                return PollerPlan(context, start, ledger, choices, named)
        return ConnectorPlan(context, start, ledger, choices)

    def _require_stopped(self, why: str, *, has_cursors: bool) -> None:
        if at := self._plan.later_record(has_cursors=has_cursors):
            topic, partition, offset = at
            what = f"the {self.producer} {why}: it has just written {topic}[{partition}]@{offset}"
            raise refusal(self._context.name, what, _STOP_IT.format(self.producer))


def _is_handed_back(context: JournalContext, cursors: Sequence[Cursor]) -> bool:
    take_over = TakeOver(context.config, context.name, context.brokers)
    return context.journal.replaces_poller_without_mark and take_over.is_handed_back(cursors)


def _reading_everything(config: Config, name: str) -> Config:
    """Return the configuration with `start: beginning`: `now` would skip the pending events."""
    journal = config.journals[name]
    if not journal.capabilities.replays_since_init:
        raise SetupError(
            f"journal {name}: a cut-over needs every event that was written since `bridge init`",
            "use `install: outbox` on PostgreSQL, MariaDB or MySQL; or `ordering: wal` with "
            "`start: beginning`; a table without sequence numbers may also use `wal` or `binlog`",
            code="unsupported",
        )
    if journal.is_outbox_from_log:  # its `start` applies to `bridge init`
        return config
    journals = {**config.journals, name: journal.model_copy(update={"start": "beginning"})}
    return config.model_copy(update={"journals": journals})
