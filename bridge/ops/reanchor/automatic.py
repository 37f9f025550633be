"""``relay.on_database_change: reanchor``: a relay re-anchors its journal without an operator."""

from collections.abc import Mapping
from contextlib import closing, suppress

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import cursors_in_use
from bridge.admin.pause import relays_paused
from bridge.clock import wall_clock_ms
from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.model.losses import LossCause
from bridge.core.plurals import count_of
from bridge.errors import BridgeError, FencedError, OperatorError
from bridge.journals.registry import open_health
from bridge.journals.shared.restores.witness import FlushedError
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import kafka_topics, read_parked
from bridge.logs import get_logger
from bridge.logs.losses import report_loss
from bridge.ops.reanchor.reanchorer import Reanchorer
from bridge.ops.reanchor.report import Difference
from bridge.records.lost_events import LostEvents

__all__ = ["AutomaticReanchoring"]

_log = get_logger("bridge.relay")

_BEGUN_BY = "reanchoring-relay"
"""The note with the cursors' owner during an automatic re-anchoring. If the owner is another one,
an operator's command has flagged the cursors, and no relay may finish its work.
"""


class AutomaticReanchoring:
    """Implements `bridge.relay.process.supervisor.Reanchor` for one relay process."""

    def __init__(self, journal: str) -> None:
        self._journal = journal
        self._refused: tuple[object, OperatorError] | None = None

    def __call__(self, config: Config, error: BridgeError) -> None:
        context = JournalContext(config, self._journal, brokers_of(config))
        journal = context.journal
        # Of events that the relay numbers, nothing shows whether some were lost with a log.
        if not journal.capabilities.has_commit_order or journal.is_outbox_from_log:
            raise error
        cursors = cursors_in_use(context)
        if error.code == "change-unfinished" and not self._may_finish(config, cursors):
            raise error
        # A comparison reads everything, so a held relay does not repeat one that was refused.
        situation = (error.what, [cursor.identity for cursor in cursors])
        if self._refused is not None and self._refused[0] == situation:
            raise self._refused[1].detached()
        try:
            # Another relay publishes or re-anchors. The next instance finds out how to go on.
            with suppress(FencedError):
                self._reanchor(context, cursors, error)
        except OperatorError as e:
            what = f"{error.what}; the relay cannot re-anchor by itself: {e.what}"
            is_flushed = isinstance(e, FlushedError)
            hint = e.hint if is_flushed else f"run `bridge cursors reanchor`; {e.hint}"
            self._refused = situation, OperatorError(what, hint, code=error.code)
            raise self._refused[1].detached() from e

    def _reanchor(self, context: JournalContext, cursors: list[Cursor], error: BridgeError) -> None:
        config, journal = context.config, context.name
        # No pause yet. After a real change, every relay fails on the shard and leaves by itself.
        # A relay that stays has a database that matches, and then this relay's url is wrong.
        context.require_no_running_relays()
        with relays_paused(config, journal, "automatic re-anchoring", exclusive=True):
            if cursors_in_use(context) != cursors:
                return
            _log.warning("reanchoring", error=error.what)
            with closing(_UnattendedReanchorer(config, journal)) as reanchorer:
                reanchorer.run()
            missing = (Difference.MISSING, Difference.REPLACED)
            _log.info("reanchoring_done", published=sum(map(reanchorer.findings.count, missing)))

    def _may_finish(self, config: Config, cursors: list[Cursor]) -> bool:
        """Return whether a relay has begun the unfinished change, with this relay's database."""
        owner = read_parked(config, self._journal, kafka_topics(config)).notes.get(_BEGUN_BY)
        flagged = [cursor for cursor in cursors if cursor.resharding is not None]
        if not flagged or flagged[0].owner.encode() != owner:
            return False
        with closing(open_health(config, self._journal)) as health:
            return health.identity_problem(flagged[0].identity) is None


class _UnattendedReanchorer(Reanchorer):
    """Refuses what an operator would not confirm, and records the lost events."""

    _obeys_start = False  # only an operator publishes rows that `start: now` has left out
    _loss: Mapping[str, bytes] = {}

    def require_decided(self) -> None:
        super().require_decided()
        # A renumbering would count lost events as deleted.
        if self._comparison.trigger.renumbering is not None:
            raise OperatorError(
                "no relay of this app has read the copy table, so the trigger was installed "
                "again, or the backup predates the first start",
                "it keeps the published sequence numbers",
                code="reanchor-refused",
            )
        matched, lost = self._comparison.matched, self.findings.count(Difference.LOST)
        same_system = all(
            cursor.identity.system == self._start.cursor.identity.system for cursor in self._cursors
        )
        if not matched or (not same_system and matched <= lost):
            records = count_of(matched, "published record")
            raise OperatorError(
                f"the database holds the events of {records} and lacks those of {lost}, so it may "
                "be an empty or unrelated one",
                "check the journal's url first",
                code="reanchor-refused",
            )
        self._report_loss()  # `run` calls this method after each comparison

    def _begin(self, notes: Mapping[str, bytes]) -> None:
        """Commit the loss with the first cursor, so that no crash can hide it."""
        super()._begin({**notes, **self._loss, _BEGUN_BY: self._owner.encode()})

    def _finish(self, notes: Mapping[str, bytes]) -> None:
        super()._finish({**notes, **self._loss})

    def _report_loss(self) -> None:
        lost = LostEvents.of(self._newly_lost(), wall_clock_ms())
        # An interrupted run has noted its whole loss, and may since have marked a part as known.
        if lost.count and not any(cursor.resharding for cursor in self._cursors):
            report_loss(_log.error, LossCause.DATABASE, **lost.as_json())
            self._loss = lost.notes()
