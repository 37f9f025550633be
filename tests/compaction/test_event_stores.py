"""A key's last record is its latest event, also if events come out of order."""

import re
import shutil

import pytest

from tests.compaction.cleaner import COMPACTED, compact
from tests.integration.administration import Administrator


def test_an_existing_topic_is_continued_as_the_hint_says(store):
    topic = f"{store.app}.red"
    Administrator(store.servers).create_topic(topic, {"cleanup.policy": "compact"})
    store.add("a", 1)  # older than the topic's retention.ms, which compaction alone ignores
    hint = f"add {topic} to topics.compacted"
    assert hint in store.bridge.end_of_call("check", "--connect").out
    assert hint in store.drain().err
    store.configure(topics={"compacted": [topic]})
    assert "set min.compaction.lag.ms=3600000" in store.bridge.call("check", "--connect")
    Administrator(store.servers).set_topic(topic, "min.compaction.lag.ms", "3600000")
    assert not re.search("retention|compaction", store.bridge.call("check", "--connect"))
    assert (store.drain().code, store.published()) == (0, [("red", "a/1")])


@pytest.mark.slow
def test_a_topic_becomes_compacted_as_the_hint_says(store):
    topic = f"{store.app}.red"
    store.add("a", 1)
    store.drain()
    store.configure(topics={"compacted": [topic]})
    [settings] = re.findall(r"give it (\S+)", store.bridge.call("check", "--connect"))
    for setting in settings.split(","):
        Administrator(store.servers).set_topic(topic, *setting.split("="))
    assert "does not compact" not in store.bridge.call("check", "--connect")
    store.add("a", 2)
    assert (store.drain().code, store.published()) == (0, [("red", "a/1"), ("red", "a/2")])


def test_a_late_event_goes_only_where_it_replaces_nothing_newer(store):
    store.journal["on_inversion"] = "late"
    store.configure(topics={"compacted": ["*.red", "*.blue"]})
    store.add("a", 2, tags="red,log")
    store.drain()
    store.add("a", 1, tags="red,blue,log")
    store.add("b", 2, 1)
    assert store.drain().code == 0
    everywhere = [("blue", "a/1"), ("log", "a/1"), ("log", "a/2"), ("red", "a/2"), ("red", "b/2")]
    assert sorted(store.published()) == everywhere
    assert store.bridge.verify()["superseded"] == 2


@pytest.mark.slow
def test_verify_finds_a_lost_latest_state_and_a_re_anchor_adds_it(store):
    store.configure(topics=COMPACTED)
    store.add("a", 1)
    store.add("a", 2, payload=None)
    store.add("a", 3)
    store.drain()
    Administrator(store.servers).delete_topic(f"{store.app}.red")
    report = store.bridge.end_of_call("verify", "--json").json
    assert (report["missing"], report["superseded"]) == (1, 2)
    store.bridge.call("cursors", "reanchor", "--yes")
    assert store.published() == [("red", "a/3")]


@pytest.mark.slow
def test_after_a_restore_only_new_events_follow_the_lost_ones(store, tmp_path):
    store.configure(topics=COMPACTED)
    for entity in "abc":
        store.add(entity, 1)
    store.drain()
    store.execute(f"VACUUM INTO '{tmp_path / 'backup.db'}'")
    for entity in "abc":
        store.add(entity, 2, 3)
    store.drain()
    compact(store.servers, f"{store.app}.red")
    for file in tmp_path.glob("journal.db*"):
        file.unlink()
    shutil.move(tmp_path / "backup.db", store.file)
    store.execute("PRAGMA journal_mode = wal")
    store.execute("INSERT INTO events VALUES ('b', 2, '{}', 'red', 1700000060000)")
    store.bridge.call("cursors", "reanchor", "--yes")
    store.add("c", 2)
    store.drain()
    last = {event_id[0]: event_id for _, event_id in store.published()}
    assert last == {"a": "a/3", "b": "b/2", "c": "c/2"}
