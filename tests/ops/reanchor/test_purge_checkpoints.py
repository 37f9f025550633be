"""Comparing a journal changes neither its outbox nor its purge checkpoints."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from bridge.admin import cursor_reset
from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import CursorUpdate
from bridge.config import Config, load_config
from bridge.core.model.cursor import Cursor
from bridge.errors import OperatorError
from bridge.ops.reanchor import reanchorer, same_history
from bridge.ops.reanchor.reinstallation import TriggerHistory
from bridge.ops.reanchor.report import DiffReport
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.contracts.outbox import purge
from tests.journals.sqlite.subject import ACTOR_TS
from tests.journals.sqlite.test_outbox import OutboxFile


@pytest.fixture
def forgotten(tmp_path: Path) -> tuple[OutboxFile, Reading]:
    """Return a reader whose checkpoint was deleted, followed by a row that it had not read."""
    subject = OutboxFile(tmp_path / "journal.db", ACTOR_TS)
    subject.installer().install(None)
    subject.commit(("a", 1))
    reading, other = Reading(subject), subject.reader("other")
    reading.poll()
    subject.commit(("a", 2))
    other.poll()
    subject.run("DELETE FROM bridge_state WHERE key = 'outbox' AND app = ?", APP)
    subject.app = "other"
    purge(subject.outbox(), other.cursor)
    subject.app = APP
    return subject, reading


def configured(subject: OutboxFile, start: str = "beginning") -> Config:
    """Return a configuration whose brokers are never contacted."""
    file = subject.path.with_name("bridge.yaml")
    journal = {"url": subject.url, "layout": "actor-ts", "table": ACTOR_TS.table, "start": start}
    kafka = {"bootstrap_servers": "unused:9092"}
    file.write_text(json.dumps({"app": APP, "kafka": kafka, "journals": {NAME: journal}}))
    return load_config(file, {})


def _without_brokers(monkeypatch: pytest.MonkeyPatch, cursor: Cursor) -> list[Cursor]:
    """Replace all calls to the brokers, and return the list of committed cursors."""
    committed: list[Cursor] = []

    def commit(*arguments: object, **_: bool) -> None:
        change: CursorUpdate = arguments[2]  # type: ignore[assignment]
        committed.append(change(committed[-1] if committed else cursor))

    comparison = SimpleNamespace(
        close=lambda: None,
        topics=SimpleNamespace(is_current=lambda _: True, notes={}),
        trigger=TriggerHistory(is_reinstalled=False),
        findings=DiffReport(),
        row_filter=None,
    )
    topics = SimpleNamespace(facts=lambda _: {})
    for module in (cursor_reset, same_history):
        monkeypatch.setattr(module, "brokers_of", lambda _: SimpleNamespace(topics=topics))
        monkeypatch.setattr(module, "commit_fenced", commit)
    monkeypatch.setattr(JournalContext, "require_no_running_relays", lambda _: None)
    monkeypatch.setattr(JournalContext, "cursors", lambda _: [SimpleNamespace(cursor=cursor)])
    monkeypatch.setattr(same_history, "require_last_records", lambda *_: None)
    monkeypatch.setattr(cursor_reset, "ensure_internal_topics", lambda *_: None)
    monkeypatch.setattr(reanchorer, "TopicDiff", lambda *_, **__: comparison)
    monkeypatch.setattr(reanchorer.Reanchorer, "_publish", lambda *_: None)
    return committed


def test_a_cursor_that_needs_purged_rows_is_refused_until_it_is_reanchored(
    forgotten: tuple[OutboxFile, Reading], monkeypatch: pytest.MonkeyPatch
) -> None:
    subject, reading = forgotten
    committed = _without_brokers(monkeypatch, reading.cursor)
    command = reanchorer.Reanchorer(configured(subject), NAME)
    with pytest.raises(OperatorError, match="holds no purge checkpoint"):
        reading.restart()
    command.run()
    journal = subject.journal()
    page = journal.read(journal.attach(committed[-1]).position, settle=False)
    assert keys(page.rows) == [("a", 1), ("a", 2)]
    subject.close()


def test_same_history_also_refuses_purged_rows(
    forgotten: tuple[OutboxFile, Reading], monkeypatch: pytest.MonkeyPatch
) -> None:
    subject, reading = forgotten
    _without_brokers(monkeypatch, reading.cursor)
    with pytest.raises(OperatorError, match="holds no purge checkpoint"):
        same_history.SameHistoryReanchorer(configured(subject), NAME)
    subject.close()
