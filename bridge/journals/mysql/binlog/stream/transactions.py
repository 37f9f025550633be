"""Yield the committed rows of the binary log, in blocks, each with the position after it.

Not everything in the log was committed. A rolled-back transaction is logged if it created a
temporary table, and so are rows after a savepoint that it rolled back to. So a transaction's
outcome is determined before its first row is returned. A transaction that does not fit in memory is
read twice: once to its end, and then event by event.

The rows of an XA transaction are logged when it is prepared. They count as rows of its XA COMMIT,
so a position needs no list of prepared transactions: a reader looks back for those it has not seen.
"""

from bisect import bisect_right
from collections.abc import Generator, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial

from bridge.core.model.gtids import GtidState
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.losses import LossCause
from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import BinlogPosition
from bridge.journals.log.silence import LogSilence
from bridge.journals.mysql.binlog.events.replaced_rows import ReplacedRows
from bridge.journals.mysql.binlog.events.rows import (
    SKIP_ENTRY,
    LoggedRows,
    RowDecoder,
    UnreadableError,
)
from bridge.journals.mysql.binlog.gaps import SkippedEntries
from bridge.journals.mysql.binlog.gtid_range import GoneError, end_now, oldest_retained
from bridge.journals.mysql.binlog.stream.changes import (
    BeginEntry,
    EndEntry,
    Entry,
    InsertEntry,
    Interpreter,
    RollbackEntry,
    SavepointEntry,
)
from bridge.journals.mysql.binlog.stream.committed_rows import CommittedRows, Step
from bridge.journals.mysql.binlog.stream.connection import BinlogStream
from bridge.journals.mysql.binlog.stream.runs import RunReader
from bridge.journals.mysql.binlog.stream.side_effects import SideEffect, side_effect
from bridge.journals.mysql.db.session import MysqlSession
from bridge.logs import get_logger
from bridge.logs.losses import report_loss
from bridge.logs.rate_limit import LogRateLimiter

__all__ = ["ServerLog", "Transactions"]

_log = get_logger("bridge.journals")

_ROW_OVERHEAD = 100  # bytes counted for a buffered row, in addition to its values
_LOOK_BACK = (100, 10_000, 1_000_000)
"""Transactions before an XA COMMIT that are searched for its rows, before the whole log is."""

_QUIET_S = 600.0
_VERIFY = (
    "delete any rows that `bridge verify` lists as missing, insert them again, and run `bridge "
    f"acknowledge {LossCause.STATEMENT.key}`"
)


@dataclass
class ServerLog:
    """A server's binary log."""

    session: MysqlSession
    url: str
    table: tuple[str, str]
    decoder: RowDecoder
    silence: LogSilence
    display_name: str
    charsets: Mapping[int, str]
    replaced: ReplacedRows | None = None

    def open(self, after: GtidState, *, decodes: bool = True) -> BinlogStream:
        """Open a stream. Unless it `decodes`, it shows only where the journal has rows."""
        interpreter, runs = Interpreter(self.table), None
        if decodes:
            effect_of = partial(side_effect, self.session, self.table)
            interpreter = Interpreter(self.table, self.decoder, effect_of, self.replaced)
            runs = RunReader(self.table, self.decoder)
        is_mariadb = self.session.is_mariadb
        return BinlogStream(
            self.url, interpreter, after, is_mariadb=is_mariadb, silence=self.silence, runs=runs
        )

    def oldest(self) -> GtidState:
        """Return the GTIDs before the retained log."""
        return oldest_retained(self.session)

    def end(self) -> GtidState:
        """Return the GTIDs of all logged transactions."""
        return end_now(self.session)


@dataclass(slots=True)
class _Outcome:
    """How a transaction ended.

    Attributes:
        before, after: the GTIDs that precede it, and those with it.
        inserts: the number of its row events for the journal.
        undone: indexes of the row events that it rolled back.
        held: the row events, if they fit in memory.
        size: their bytes.
    """

    before: GtidState
    after: GtidState
    committed_ms: int
    end: EndEntry
    inserts: int = 0
    undone: IdRanges = NO_IDS
    held: list[InsertEntry] | None = field(default_factory=list)
    size: int = 0


_UNFINISHED = EndEntry(committed=False)


class Transactions:
    """Reads forward from a position; used by one thread at a time, except for `interrupt`.

    Args:
        limits: a transaction is buffered up to the bytes of a page, and so are all prepared ones.
        skipped: decides about unreadable entries.

    Attributes:
        may_have_missed: set with each report of `events_possibly_missed`.
        published: these transactions are read again at a start, but not reported again.
        wanted: a step may pass many of these transactions at once, but only one of any others.
    """

    def __init__(self, log: ServerLog, limits: PageLimits, skipped: SkippedEntries) -> None:
        self._log = log
        self._limits = limits
        self._skipped = skipped
        self.may_have_missed = False
        self.published = GtidState()
        self.wanted = GtidState()
        self._log_limiter = LogRateLimiter(_QUIET_S)
        self._stream: BinlogStream | None = None
        self._second: BinlogStream | None = None  # reads another part of the log meanwhile
        self._decoding = GtidState()  # the GTIDs before the rows that are being decoded
        self._searched = GtidState()  # up to which `_drops_follow` has read the log
        self._last_drop = GtidState()

    def interrupt(self) -> None:
        """Make another thread's running call fail soon."""
        if (stream := self._second or self._stream) is not None:
            stream.interrupt()

    def steps(self, position: BinlogPosition) -> Iterator[Step]:
        """Return an endless, blocking iterator over the rows committed after a position.

        Raises:
            GoneError: immediately, if the log after that position is not available.
        """
        self.wanted = self._searched = self._last_drop = GtidState()
        return self._steps(self._begin(position.taken), position)

    def begins(self, until_s: float, wakeup: int) -> bool:
        """After the end of a transaction, wait for the next; see `BinlogStream.arrives`."""
        return self._stream is not None and self._stream.arrives(until_s, wakeup)

    def later_renames(self) -> Generator[Mapping[str, str]]:
        """Yield the new column names of each ALTER TABLE after the rows that are being decoded."""
        for outcome in self._scan(self._decoding, self._log.end()):
            if outcome.end.renamed:
                yield outcome.end.renamed

    def close(self) -> None:
        """Close the connections; a second call does nothing."""
        if self._stream is not None:
            self._stream.close()
            self._stream = None

    def _begin(self, taken: GtidState) -> BinlogStream:
        self.close()
        self._stream = self._log.open(taken)
        return self._stream

    def _steps(self, stream: BinlogStream, position: BinlogPosition) -> Iterator[Step]:
        taken, known = position.taken, position.rows
        prepared: dict[str, _Outcome] = {}
        while True:
            if not known and (run := stream.run(taken, self.wanted)):
                taken = run.end.taken
                yield run
                continue
            self._decoding = taken
            outcome = self._outcome(stream, taken)
            end, after = outcome.end, outcome.after
            if end.unreadable is not None:
                self._pass(end.unreadable, end.effect, after)
            source: _Outcome | None = outcome
            if end.prepares is not None:
                self._keep(prepared, end.prepares, outcome)
            elif end.completes is not None:
                source = prepared.pop(end.completes, None)
                if source is None and end.committed:
                    source = self._find_prepared(end.completes, prepared, taken, after)
            if end.committed and source is not None and source.inserts:
                self._decoding = source.before
                if not source.held:
                    stream = self._begin(source.before)
                rows = self._readable(source.held or _inserts(stream), source.undone, after)
                yield from _committed(rows, taken, known, outcome.committed_ms)
                if not source.held and source is not outcome:
                    stream = self._begin(after)
            taken, known = after, 0
            yield Step(None, BinlogPosition(taken))

    def _keep(self, prepared: dict[str, _Outcome], xa_id: str, outcome: _Outcome) -> None:
        prepared[xa_id] = outcome
        if (
            sum(outcome.size for outcome in prepared.values() if outcome.held)
            > self._limits.max_bytes
        ):
            outcome.held = None

    def _find_prepared(
        self, xa_id: str, prepared: dict[str, _Outcome], taken: GtidState, after: GtidState
    ) -> _Outcome | None:
        """Search the log before `taken`; add the other transactions that are prepared there."""
        oldest = self._log.oldest()
        for since in dict.fromkeys([*(taken.earlier(n, oldest) for n in _LOOK_BACK), oldest]):
            found: dict[str, _Outcome] = {}
            try:
                for outcome in self._scan(since, taken):
                    if outcome.end.prepares is not None:
                        found[outcome.end.prepares] = outcome
                    elif outcome.end.completes is not None:
                        found.pop(outcome.end.completes, None)
            except GoneError:  # on MariaDB, another server may have written that number
                continue
            if source := found.pop(xa_id, None):
                prepared.update(found | prepared)
                return source
        error = UnreadableError(
            f"journal {self._log.display_name}: XA transaction {xa_id} was committed, but the "
            "binary log no longer has the rows that it prepared",
            f"retain the log for longer than transactions stay prepared, and {SKIP_ENTRY}",
            code="log-unreadable",
        )
        self._skipped.skip(error, after)
        return None

    def _scan(self, since: GtidState, until: GtidState) -> Iterator[_Outcome]:
        """Yield the transactions between two GTID sets without their rows, on a second stream."""
        if since.covers(until):
            return
        self._second = stream = self._log.open(since, decodes=False)
        try:
            taken = since
            while not taken.covers(until):
                outcome = self._outcome(stream, taken)
                outcome.held, taken = None, outcome.after
                yield outcome
        finally:
            self._second = None
            stream.close()

    def _outcome(self, stream: BinlogStream, taken: GtidState) -> _Outcome:
        """Read the transaction that follows these GTIDs."""
        incident = None  # MariaDB logs it between transactions
        while not isinstance(entry := stream.next(), BeginEntry):
            if isinstance(entry, EndEntry):
                incident = incident or entry.unreadable
        outcome = _Outcome(taken, taken.having(entry.gtid), entry.committed_ms, _UNFINISHED)
        self._read_to_end(stream, outcome)
        if incident is not None:
            outcome.end = replace(outcome.end, unreadable=incident, effect=None)
        return outcome

    def _read_to_end(self, stream: BinlogStream, outcome: _Outcome) -> None:
        savepoints: dict[str, int] = {}
        entry: Entry | None = None
        while True:
            entry = stream.next_after(entry, with_rows=outcome.held is not None)
            if isinstance(entry, InsertEntry):
                sizes = entry.rows.sizes if entry.rows else [0]
                outcome.inserts += entry.events
                outcome.size += sum(sizes) + _ROW_OVERHEAD * len(sizes)
                if outcome.size > self._limits.max_bytes:
                    outcome.held = None
                elif outcome.held is not None:
                    outcome.held.append(entry)
            elif isinstance(entry, EndEntry):
                outcome.end = entry
                return
            elif isinstance(entry, SavepointEntry):
                savepoints[entry.name.lower()] = outcome.inserts
            elif isinstance(entry, RollbackEntry):
                first = savepoints.get(entry.name.lower(), 0)
                outcome.undone |= IdRanges.between(first, outcome.inserts - 1)
            else:  # the server crashed before the end was logged
                stream.put_back(entry)
                return

    def _readable(
        self, inserts: Iterable[InsertEntry], undone: IdRanges, after: GtidState
    ) -> Iterator[LoggedRows]:
        """Yield the rows that were not rolled back, of the transaction that ends at `after`."""
        last = -1
        for entry in inserts:
            last += entry.events
            if last in undone:  # no savepoint is among the events of one entry
                continue
            error, effect = entry.unreadable, entry.effect
            if entry.rows:
                yield entry.rows
            elif error and not (effect and effect.if_dropped and not self._drops_follow(after)):
                self._pass(error, effect, after)

    def _pass(self, error: UnreadableError, effect: SideEffect | None, after: GtidState) -> None:
        """Stop at an entry that may hide rows, or report it."""
        if effect is None or effect.stops:
            self._skipped.skip(error, after)
        elif not self.published.covers(after) and self._log_limiter.due(str(effect)):
            fields = {"what": error.what, "gtids": str(after)}
            if effect.is_remote:
                _log.info("events_possibly_missed", **fields)
            else:
                self.may_have_missed = True
                hint = f"{_VERIFY}. Sessions that write should use binlog_format = ROW"
                report_loss(_log.warning, LossCause.STATEMENT, **fields, hint=hint)

    def _drops_follow(self, after: GtidState) -> bool:
        """Return whether the log after these GTIDs has a statement that may drop triggers."""
        end = self._log.end()
        for outcome in self._scan(self._searched if self._searched.covers(after) else after, end):
            if outcome.end.drops_triggers:
                self._last_drop = outcome.after
        self._searched = end
        return not after.covers(self._last_drop)


def _committed(
    inserts: Iterable[LoggedRows], taken: GtidState, known: int, committed_ms: int
) -> Iterator[Step]:
    """Yield the rows of the transaction after `taken`, except for the first `known`."""
    preceding, last = str(taken), 0
    for logged in inserts:
        count = len(logged.sizes)
        numbers = range(last + 1, last + 1 + count)
        rows = CommittedRows.unsent(logged, [committed_ms] * count, [preceding] * count, numbers)
        if last < known:
            rows = rows[bisect_right(rows.numbers, known) :]
        last += count
        if rows:
            yield Step(rows, BinlogPosition(taken, rows.numbers[-1]))


def _inserts(stream: BinlogStream) -> Iterator[InsertEntry]:
    """Yield the row events of the next transaction, which is known to have an end."""
    while not isinstance(entry := stream.next(), BeginEntry):
        pass
    while not isinstance(entry := stream.next_after(entry), EndEntry):
        if isinstance(entry, InsertEntry):
            yield entry
