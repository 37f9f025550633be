"""The manual's procedures for compacted topics, with Kafka's own tools."""

import json
import re
import shlex
from pathlib import Path
from textwrap import dedent
from typing import NamedTuple

import pytest

from bridge.kafka.admin.log_ranges import read_offset_ranges
from bridge.kafka.factory import kafka_settings, kafka_topics
from bridge.reconcile.topics import read_messages
from bridge.writer import Event, append
from tests.docs.pages import code_blocks, sections
from tests.integration.administration import Administrator
from tests.ops.projection.site import TARGET, Site
from tests.ops.shop import Shop
from tests.services.kafka_tools import run_kafka_tools
from tests.waiting import wait_until

_DOCS = Path(__file__).parents[2] / "docs"
_ERASURE = (_DOCS / "operations" / "erasure.md").read_text("utf-8")
_COMPACTED = (_DOCS / "compacted-topics.md").read_text("utf-8")
_KEYS = [f"customer-{n}" for n in range(8)]


class _Record(NamedTuple):
    topic: str
    partition: int
    key: bytes
    value: bytes | None


@pytest.fixture
def site(tmp_path, database_url, kafka, app, capsys, monkeypatch):
    site = Site(Shop(tmp_path, app, database_url, kafka.bootstrap_servers, capsys), monkeypatch)
    site.change(tags=["customers"])
    return site


def _start(site, **topics):
    """Install with one compacted topic, and return its name."""
    topic = f"{site.shop.app}.customers"
    site.shop.configure(topics={"partitions": 1, "compacted": [topic], **topics})
    site.run("init")
    return topic


def _publish(site, keys, name):
    """Give the keys a name, or with None delete them."""
    tags = ["customers"]
    named = Event(type="Named", payload={"name": name}, tags=tags)
    event = named if name else Event.tombstone(type="Deleted", tags=tags)
    with site.shop.connect() as connection:
        for key in keys:
            append(connection, key, [event], expected_sequence_nr=None)
    site.run("relay", "--until-caught-up")


def _records(site):
    """Return what is left in the tag topics, whose first records may have been deleted."""
    settings, topics = kafka_settings(site.config), kafka_topics(site.config)
    names = [name for name in topics.existing() if name.startswith(f"{site.shop.app}.")]
    counts = {name: topic.partitions for name, topic in topics.identities(names).items()}
    messages = read_messages(settings, read_offset_ranges(settings, counts))
    return [_Record(*at[:2], message.key(), message.value()) for at, message in messages]


def _run(site, script):
    """Run commands of the manual, whose app is called `shop`."""
    shop = site.shop
    run_kafka_tools(script.replace("shop", shop.app), shop.folder, shop.bootstrap_servers)


def _grow(site, topic):
    Administrator(site.shop.bootstrap_servers).add_partitions(topic, 4)


def test_accept_partitions_warns_of_compacted_topics_only(site):
    other = f"{site.shop.app}.all"
    topic = _start(site, all=other)
    _publish(site, _KEYS, "old")
    _grow(site, other)
    assert "compacted" not in site.run("topics", "accept-partitions", "--dry-run").err
    _grow(site, topic)
    for flags in (["--dry-run"], []):
        warnings = site.run("topics", "accept-partitions", *flags).err
        assert re.findall(r"topic (\S+) is compacted", warnings) == [topic]
    assert "nothing to accept" in site.run("topics", "accept-partitions").out


@pytest.mark.slow
def test_after_more_partitions_the_remedy_leaves_no_old_state(site):
    def keys_with_a_state():
        last = {(record.partition, record.key): record.value for record in _records(site)}
        return sorted(key.decode() for (_, key), value in last.items() if value is not None)

    topic = _start(site)
    _publish(site, _KEYS, "old")
    site.catch_up()
    _grow(site, topic)
    accepted = site.run("topics", "accept-partitions")
    [script] = code_blocks(sections(_COMPACTED, 2)["More partitions"], "sh")
    for setting in re.findall(r"set `(.+?)`", accepted.err):
        assert setting in script
    switches = re.findall(r"\[(\d+)\] switches at offset (\d+)", accepted.out)
    former = [{"topic": topic, "partition": int(at), "offset": int(end)} for at, end in switches]
    (site.shop.folder / "former.json").write_text(json.dumps({"version": 1, "partitions": former}))
    _publish(site, _KEYS[1:], "new")
    _publish(site, _KEYS[:1], None)
    site.catch_up()
    assert len(keys_with_a_state()) > len(_KEYS)

    _run(site, script)

    assert keys_with_a_state() == _KEYS[1:]
    _publish(site, _KEYS[2:], None)
    assert keys_with_a_state() == _KEYS[1:2]
    site.run("verify")
    assert "warning" not in site.run("check", "--connect").out.replace("0 warnings", "")
    site.catch_up()
    site.change(name="new", start="earliest-available")
    before = len(site.applied)
    site.catch_up()
    assert len(site.applied) - before == len(_records(site))


@pytest.mark.slow
def test_erasure_leaves_nothing_of_a_name_and_keeps_the_other_keys(site):
    def topics_with_the_name():
        return {record.topic for record in _records(site) if b"Erika" in (record.value or b"")}

    def is_compacted():
        _publish(site, ["idle"], "Ida")  # as the page says, so that a segment ends
        return not topics_with_the_name()

    # With this ratio only the deadline starts the cleaner.
    settings = {"min.compaction.lag.ms": "0", "min.cleanable.dirty.ratio": "1"}
    topic = _start(site, all=f"{site.shop.app}.all", config=settings)
    _publish(site, ["customer-7"], "Erika")
    _publish(site, ["customer-8"], "Max")
    site.catch_up()
    [redact] = code_blocks(_ERASURE, "sql")
    note_ends, delete_records, commands, _renumber = code_blocks(_ERASURE, "sh")
    section = sections(_ERASURE, 2)["Compacted topics"]
    [set_deadline] = re.findall(r"```sh\n(.*?) *```", section, re.DOTALL)
    [pattern] = re.findall(r"the pattern `(.+?)`", section)

    site.shop.execute(redact)
    _publish(site, ["customer-7"], None)
    site.catch_up()
    _run(site, re.sub(r"(?<=--topic ')[^']+", lambda _: pattern, note_ends) + delete_records)
    assert topics_with_the_name() == {topic}
    assert site.run("verify", "--json", code=1).json["changed"] == 1
    _run(site, dedent(set_deadline).replace("86400000", "1000"))
    wait_until(is_compacted, 120, "the deadline has passed")
    for line in commands.replace("names:customer_names", TARGET).splitlines():
        site.run(*shlex.split(line)[1:])
    site.catch_up()

    assert b"Max" in b"".join(record.value or b"" for record in _records(site))
    erased = [event.payload for event in site.applied if event.persistence_id == "customer-7"]
    assert erased == [b'{"name": "erased"}', b""]
