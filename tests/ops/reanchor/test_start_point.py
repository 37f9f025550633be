"""Re-anchoring refuses, before changing anything, if its start point cannot be determined."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from bridge.admin.context import JournalContext
from bridge.admin.start_point import StartPoint, find_start_point
from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.errors import OperatorError
from bridge.kafka.client.brokers import Brokers
from bridge.ops.reanchor.diff import TopicDiff
from bridge.ops.reanchor.report import Difference
from bridge.reconcile import loading
from bridge.reconcile.topics import TopicRecord
from bridge.records.parked_codec import ParkedLedger
from bridge.records.topic_facts import TopicFacts
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.contracts.outbox import purge
from tests.journals.sqlite.subject import ACTOR_TS
from tests.journals.sqlite.test_outbox import OutboxFile
from tests.ops.reanchor.test_purge_checkpoints import configured
from tests.records.rows import facts

_TOPIC = f"{APP}.a"


class _Topics:
    """One tag topic."""

    def __init__(self, topic_id: str = "id", partitions: int = 6) -> None:
        self._facts = replace(facts(_TOPIC, partitions=partitions), topic_id=topic_id)

    def facts(self, names: Iterable[str]) -> Mapping[str, TopicFacts]:
        return dict.fromkeys(names, self._facts)

    def existing(self) -> list[str]:
        return [_TOPIC]


@pytest.fixture
def subject(tmp_path: Path) -> OutboxFile:
    subject = OutboxFile(tmp_path / "journal.db", ACTOR_TS)
    subject.installer().install(None)
    subject.commit(("before", 1), ("before", 2), ("before", 3))
    return subject


def _cursor(reading: Reading) -> Cursor:
    return replace(reading.cursor, topics=(TopicIdentity(_TOPIC, "id", 6),))


def _find(subject: OutboxFile, cursor: Cursor, topics: _Topics) -> StartPoint:
    return find_start_point(
        JournalContext(configured(subject, "now"), NAME), [cursor], topics, "tool"
    )


def test_after_start_now_purged_events_have_to_be_in_the_topics(subject: OutboxFile) -> None:
    """They are read from the outbox only."""
    reading = Reading(subject, start="now")
    subject.commit(("a", 1), ("a", 2))
    reading.page()
    older = _cursor(reading)
    subject.commit(("a", 3))
    reading.poll()
    cursor = _cursor(reading)
    assert not _find(subject, older, _Topics("restored")).unproven, "all rows are there"
    purge(subject.outbox(), cursor)
    assert _find(subject, cursor, _Topics()).cursor.position == cursor.origin
    for known, topics in ((cursor, _Topics("restored")), (older, _Topics())):
        with pytest.raises(OperatorError, match="the topics may lack events"):
            _find(subject, known, topics)
    begun = _find(
        subject, replace(_cursor(Reading(subject)), identity=cursor.identity), _Topics("restored")
    )
    assert not begun.unproven, "purged events come as history"
    subject.close()


def test_restored_topics_keep_their_partitions_or_are_refused(subject: OutboxFile) -> None:
    cursor = _cursor(Reading(subject))
    assert _find(subject, cursor, _Topics("restored")).topic_ids == {_TOPIC: "restored"}
    with pytest.raises(OperatorError, match="has 12 partitions, the cursor knows 6"):
        _find(subject, cursor, _Topics("restored", partitions=12))
    subject.close()


@pytest.mark.parametrize("early", [True, False])
def test_after_start_now_a_database_from_before_that_moment_is_refused(
    subject: OutboxFile, monkeypatch: pytest.MonkeyPatch, *, early: bool
) -> None:
    """It reuses ids below the start position."""
    if early:
        subject.save_copy()
    subject.commit(("before", 4), ("before", 5))
    reading = Reading(subject, start="now")
    subject.commit(("a", 1))
    published = [
        TopicRecord(_TOPIC, 0, offset, pid.encode(), number, False, None)
        for offset, (pid, number) in enumerate(keys(reading.poll()))
    ]
    if not early:
        subject.save_copy()
    reading.renew_witness()
    reading.renew_witness()
    subject.close()
    subject.restore_copy()
    monkeypatch.setattr(JournalContext, "offset_ranges", lambda *_: {})
    monkeypatch.setattr(loading, "read_records", lambda *_, **__: published)
    monkeypatch.setattr(JournalContext, "ledger", lambda *_: ParkedLedger())
    brokers = cast("Brokers", SimpleNamespace(topics=_Topics(), settings=None))

    def compare() -> int:
        found = _find(subject, _cursor(reading), _Topics())
        context = JournalContext(configured(subject, "now"), NAME, brokers)
        compared = TopicDiff(context, found, by_number=True, report=None)
        compared.close()
        return compared.findings.count(Difference.MISSING)

    # An earlier comparison proves nothing.
    for pid, why in (("b", "ids go up to 3"), ("c", "none of its events")):
        if early:
            with pytest.raises(OperatorError, match=f"restored from a state before.*{why}"):
                compare()
        subject.commit((pid, 1), (pid, 2), (pid, 3))
    if not early:
        assert compare() == 6
