"""Runs commands as an operator who follows each hint, and notes what they have reported."""

import json
import random
import re
import shlex

from tests.hostile.relays import Ended
from tests.integration.outbox_walk.ledger import Event, Ledger, Stream
from tests.integration.outbox_walk.oracle import Decision, Oracle
from tests.integration.outbox_walk.table import WalkedOutbox

_MAX_HINTS = 8
_MAX_DEPTH = 3
_REANCHOR = ("cursors", "reanchor")
_REPORTS_LOSS = re.compile(
    r"backfill_rows_missing|deleted meanwhile are lost|journal orders: dropped|to be dropped"
    r"|part of the log (that )?cannot be read|were deleted or changed after `bridge init`"
)
_COMMAND = re.compile(r"`bridge ((?:init|uninstall|cursors (?:reanchor|accept-routing))[^`]*)`")
_NAMES_CHANGED_ROWS = re.compile(
    r"not compared: .* rows bypassed the trigger .* payload was changed"
)
_UNORDERED_KEY = re.compile(r"several events of '([^']+)', and nothing shows their order")


class Commands:
    """The oracle judges the topics after each command that has published.

    Attributes:
        may_have_backfill: no relay has caught up since the last `bridge init`.
    """

    def __init__(
        self, outbox: WalkedOutbox, ledger: Ledger, oracle: Oracle, answers: random.Random
    ) -> None:
        self._outbox = outbox
        self._ledger = ledger
        self._oracle = oracle
        self._answers = answers
        self.may_have_backfill = False

    def catch_up(self) -> None:
        self.obey("relay", "--until-caught-up")
        self.may_have_backfill = False

    def obey(self, *command: str, depth: int = 1) -> tuple[Ended, Decision | None]:
        """Run a command until it succeeds, following the hint of each refusal.

        Returns:
            The successful run, and the answer if the command has asked for `--if-unknown`.
        """
        decision = None
        for _ in range(_MAX_HINTS):
            answer = ("--if-unknown", decision.answer) if decision else ()
            ended = self.run(*command, *answer, depth=depth)
            if ended.work_code == 0 or "replay-incomplete" in ended.err:
                self._judge(command, decision)
                self._heed_warning(command, ended, depth + 1)
                return ended, decision
            error, hint = _error_of(ended.err)
            self._ledger.note(f"{error} -> {hint}", depth + 1)
            takes_flags = command[0] != "relay"
            if takes_flags and "--drop-events" in hint and "--drop-events" not in command:
                command = (*command, "--drop-events")
            elif takes_flags and "--if-unknown" in hint and decision is None:
                decision = self._decide(command, depth + 1)
            elif unordered := _UNORDERED_KEY.search(error):
                self._delete_unordered_rows(unordered[1], depth + 1)
            else:
                self._follow(hint, command, depth + 1)
        raise AssertionError("the hints do not help")

    def run(self, *command: str, depth: int = 1) -> Ended:
        """Run a command once."""
        bridge = self._outbox.bridge
        run = bridge.end_of_run if command[0] == "relay" else bridge.end_of_call
        ended = run(*command)
        self._ledger.note(f"{shlex.join(command)}: {ended.code}", depth)
        assert ended.code != 70, ended.err
        self.note_output(f"{ended.out}{ended.err}")
        return ended

    def note_output(self, said: str) -> None:
        """Note what a command has reported, and what its filter may have left out."""
        events = self._ledger.events
        for event in events:
            event.may_be_late |= event.stream.topic not in (*self._outbox.included, None)
        if found := _REPORTS_LOSS.search(said):
            self._ledger.note(f"reports a loss: {found[0]}", 2)
            for event in events:
                event.may_be_lost |= event.is_deleted
        if _NAMES_CHANGED_ROWS.search(said):  # the trigger has no number for a changed row
            for event in events:
                event.may_be_lost |= event.is_changed and not event.is_published
        if "event_superseded" in said:
            for event in events:
                event.may_be_superseded |= not event.is_published

    def _judge(self, command: tuple[str, ...], decision: Decision | None) -> None:
        is_reanchor = command[:2] == _REANCHOR
        if is_reanchor or command[0] == "init":
            self.may_have_backfill = True
            for event in self._ledger.events:
                event.may_be_listed |= event.has_row and not event.is_published
                event.may_be_superseded |= is_reanchor and not event.is_published
        if is_reanchor or command[0] == "relay":
            self._oracle.judge_new_records(decision)

    def _heed_warning(self, command: tuple[str, ...], ended: Ended, depth: int) -> None:
        """Install again if a command reports that it has not recognised the rewritten rows."""
        said = " ".join(f"{ended.out}{ended.err}".split())
        changed = [event for event in self._ledger.events if event.is_changed and event.has_row]
        has_left_out = "backfill_rows_missing" in said and any(map(self._is_awaited, changed))
        is_reanchor = command[:2] == _REANCHOR
        assert not (has_left_out and is_reanchor and self._outbox.variant.reads_log), "a stale list"
        if not has_left_out:
            return
        assert depth <= 2 * _MAX_DEPTH, "the warnings lead in a circle"
        self.obey("uninstall", "--drop-events", depth=depth)
        self.obey("init", depth=depth)
        self.obey(*_REANCHOR, "--yes", depth=depth)

    def _is_awaited(self, event: Event) -> bool:
        return event.stream.topic in self._outbox.included and not event.is_published

    def _follow(self, hint: str, refused: tuple[str, ...], depth: int) -> None:
        named = dict.fromkeys(tuple(shlex.split(words)) for words in _COMMAND.findall(hint))
        remedies = [remedy for remedy in named if remedy[:2] != refused[:2]]
        assert remedies, "the hint names no other command"
        assert depth <= _MAX_DEPTH + 1, "the hints lead in a circle"
        for remedy in remedies:
            confirmation = ["--yes"] if remedy[0] == "cursors" else []
            self.obey(*remedy, *confirmation, depth=depth)

    def _decide(self, command: tuple[str, ...], depth: int) -> Decision:
        """Toss a coin, after reading which streams a re-anchor has in doubt."""
        answer = self._answers.choice(["skip", "publish"])
        if command[:2] != _REANCHOR:
            return Decision(answer, frozenset())
        report = self._outbox.folder / "differences.jsonl"
        report.write_text("")
        self._outbox.bridge.call(*_REANCHOR, "--dry-run", "--report", str(report))
        differences = [json.loads(line) for line in report.read_text().splitlines()]
        doubts = frozenset(
            (difference["kind"], Stream(topic, difference["persistence_id"]))
            for difference in differences
            if difference["kind"].startswith("unknown")
            for topic in difference["topics"]
        )
        assert doubts, "the re-anchor asks for a decision, but its report names no row"
        for kind, stream in sorted(doubts):
            self._ledger.note(f"{kind}: {stream.key} in {stream.topic}", depth)
        return Decision(answer, doubts)

    def _delete_unordered_rows(self, key: str, depth: int) -> None:
        """Delete a key's published rows, as the hint says, or else give up the oldest one."""
        stored = [e for e in self._ledger.events if e.stream.key == key and e.has_row]
        assert stored, "the hint names a key without rows"
        published = [event for event in stored if event.is_published]
        for event in published or stored[:1]:
            self._outbox.sql("DELETE FROM outbox WHERE n = :n", n=event.number)
            self._ledger.note(f"the operator deletes row {event.number}", depth)
            event.is_deleted = True
            event.may_be_lost |= not event.is_published


def _error_of(printed: str) -> tuple[str, str]:
    """Return the message and the hint of a command's last error, from text or from a log line."""
    for line in reversed(printed.splitlines()):
        if line.startswith("{") and (fields := json.loads(line)).get("level") == "error":
            return fields.get("error", ""), fields.get("hint") or ""
    last_error = " ".join(printed[printed.rfind("bridge: ") :].split())
    message, _, hint = last_error.partition("→")
    return message, hint
