"""The settings for replacing a poller, and the journals that may not have them."""

import pytest

from bridge.errors import ConfigError
from bridge.layouts import SentMark
from tests.config.build import SOUND, load_text

_OUTBOX = "layout: debezium-outbox"
_CLEAN = "delete_after_ms: 0"
_SENT, _MARK = "columns: {sent: sent_at}", "mark_sent: true"


def _load(folder, *keys, top=""):
    return load_text(folder, SOUND.replace("layout: actor-ts", "\n    ".join(keys)) + top)


@pytest.mark.parametrize(
    ("given", "mark"),
    [
        ("sent_at", SentMark("sent_at")),
        ("{status: SENT}", SentMark("status", ("SENT",))),
        ("{status: [2, DONE]}", SentMark("status", ("2", "DONE"))),
        ("{pending: false}", SentMark("pending", ("false", "0"))),
        ("false", None),
    ],
)
def test_the_forms_of_sent(tmp_path, given, mark):
    journal = _load(tmp_path, _OUTBOX, f"columns: {{sent: {given}}}").journals["orders"]
    assert (journal.effective_layout.sent, journal.replaces_poller) == (mark, True)


@pytest.mark.parametrize(
    ("keys", "top", "message"),
    [
        (["layout: actor-ts", _CLEAN], "", "is an event store"),
        (["layout: laravel-event-sourcing", _CLEAN], "", "is an event store"),
        (["layout: marten", "columns: {sequence_nr: false}", _CLEAN], "", "is an event store"),
        ([_OUTBOX, "columns: {sequence_nr: version}", _CLEAN], "", "sequence_nr: false"),
        ([_OUTBOX, "ordering: wal", "schema: tenant_*", _CLEAN], "", "needs one table"),
        ([_OUTBOX, "columns: {event_id: false}", _CLEAN], "", "event_id"),
        ([_OUTBOX, "ordering: wal", _MARK], "", "needs `columns.sent`"),
        ([_OUTBOX, _SENT, _MARK], "", "needs `ordering: wal`"),
        ([_OUTBOX, "ordering: wal", _SENT, _MARK, _CLEAN], "", "excludes `delete_after_ms`"),
        ([_OUTBOX, "ordering: wal", "schema: tenant_*", _SENT, _MARK], "", "needs one table"),
        ([_OUTBOX, "delete_after_ms: 1"], "", "needs `columns.timestamp`"),
        ([_OUTBOX, "topics: {partitioner: crc32}"], "relay: {shards: 2}", "must be 1"),
        (["layout: actor-ts", "columns: {sent: sent_at}"], "", "is for outbox tables"),
        ([_OUTBOX, "columns: {sent: true}"], "", "expected a column"),
        ([_OUTBOX, "columns: {sent: {a: 1, b: 2}}"], "", "expected a column"),
        ([_OUTBOX, "columns: {sent: {a: []}}"], "", "expected a column"),
    ],
)
def test_refusals(tmp_path, keys, top, message):
    with pytest.raises(ConfigError) as refused:
        _load(tmp_path, *keys, top=top)
    assert message in refused.value.what


@pytest.mark.parametrize("key", ["start: now", "topics: {include: order}", "topics: {exclude: a}"])
def test_a_journal_that_leaves_rows_out_may_clean_up(tmp_path, key):
    assert _load(tmp_path, _OUTBOX, key, _CLEAN).journals["orders"].delete_after_ms == 0
