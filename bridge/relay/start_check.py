"""Detect a cursor that does not begin where the configured ``start`` says."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.relay.effects import Attached
from bridge.core.relay.reanchoring import skips_events
from bridge.errors import OperatorError
from bridge.journals.ports.forwarding import ForwardingReader
from bridge.journals.ports.journal import JournalReader
from bridge.journals.ports.risks import Risk
from bridge.journals.ports.start import RecordsStart, StartRecord
from bridge.journals.registry import open_installer
from bridge.logs import get_logger
from bridge.relay.backfill_order import backfill_order_problem, backfill_risks
from bridge.relay.risks import clean_up_risks, refuse_risks, set_up_risks

__all__ = ["FirstStartProof", "StartCheckedJournal", "ignored_start", "require_first_cursor"]

type FirstStartProof = Callable[[Config, str], Sequence[Risk]]
"""Returns the unaccepted risks that a comparison of a journal with its poller's records shows."""

_REANCHOR = "run `bridge cursors reanchor`, which publishes them after the newer events"
_REINSTALL = (
    "stop the writers, let the relays catch up and stop them; then run `bridge uninstall` and "
    "`bridge init`"
)
_FROM_LOG = f"{_REINSTALL}, and `bridge cursors reanchor --drop-events`"
_WITH_TRIGGER = f"{_REINSTALL}, and `bridge cursors reanchor`"

_log = get_logger("bridge.relay")


class IgnoredStart(NamedTuple):
    """A warning that the rows from before the journal's start are not published."""

    what: str
    hint: str


def ignored_start(config: Config, name: str, cursor: Cursor) -> IgnoredStart | None:
    """Return a warning if ``start`` was changed to ``beginning`` after the first cursor."""
    journal = config.journals[name]
    if journal.start != "beginning" or not journal.capabilities.has_commit_order:
        return None
    if journal.effective_layout.sequence_nr is None and _record(config, name).left_out_rows:
        remedy = _FROM_LOG if journal.capabilities.reads_log else _WITH_TRIGGER
    elif not journal.is_outbox_from_log and skips_events(
        cursor.origin, history=journal.install is not None
    ):
        remedy = _REANCHOR
    else:
        return None
    what = (
        f"journal {name} has `start: beginning`, but began with `start: now`: the rows from before "
        "that are not published"
    )
    return IgnoredStart(what, f"set `start: now` if no consumer needs them. Otherwise {remedy}")


def require_first_cursor(
    config: Config, name: str, check_topics: Callable[[], object] = lambda: None
) -> None:
    """Raise `OperatorError` if a first cursor needs a decision that only a re-anchor can take.

    Raises `SetupError` for a risk that the configuration does not accept.

    Args:
        check_topics: raises if the topics rule out a first start, which a re-anchor does not check.
    """
    if config.journals[name].capabilities.reads_log:
        _require_whole_log(config, name)
    refuse_risks(name, [*set_up_risks(config, name), *clean_up_risks(config, name)])
    if problem := backfill_order_problem(config, name):
        check_topics()
        raise problem
    refuse_risks(name, backfill_risks(config, name))


def _require_whole_log(config: Config, name: str) -> None:
    record = _record(config, name)
    if record.unread_gap:
        why = f"a part of the log that no relay has read is lost, because {record.unread_gap}"
    elif record.has_unknown_age:
        why = "`bridge init` has found rows that may or may not predate `start: now`"
    else:
        return
    raise OperatorError(
        f"journal {name} has no cursor, and {why}",
        "run `bridge cursors reanchor`, which asks for your decision and creates the cursors",
        code="log-lost",
    )


def _record(config: Config, name: str) -> StartRecord:
    installer = open_installer(config, name)
    return installer.start_record() if isinstance(installer, RecordsStart) else StartRecord()


class StartCheckedJournal(ForwardingReader):
    """Wraps the reader of shard 0, whose cursor is the first, and applies both checks."""

    def __init__(
        self,
        journal: JournalReader,
        config: Config,
        name: str,
        check_topics: Callable[[], object],
        proof: FirstStartProof | None = None,
    ) -> None:
        super().__init__(journal)
        self._check_topics = check_topics
        self._proof = proof
        self._config = config
        self._name = name
        self._has_compared = False

    def attach(self, cursor: Cursor | None) -> Attached:
        attached = self._reader.attach(cursor)
        if cursor is None:
            require_first_cursor(self._config, self._name, self._check_topics)
            if self._proof and (risks := self._proof(self._config, self._name)):
                self._check_topics()  # its refusals have more exact remedies
                refuse_risks(self._name, risks)
        elif not self._has_compared:
            if ignored := ignored_start(self._config, self._name, cursor):
                _log.warning("start_ignored", what=ignored.what, hint=ignored.hint)
            self._has_compared = True
        return attached
