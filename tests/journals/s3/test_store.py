"""Behaviour specific to object storage: listings, multi-event appends, request cost."""

from contextlib import closing
from threading import Barrier
from typing import Any

import pytest

from bridge.core.model.paging import PageLimits
from bridge.core.watermark.requests import EventRange
from bridge.errors import ConfigError, OperatorError, UnavailableError
from bridge.journals.s3.session import S3Session
from bridge.journals.s3.verify import S3Source
from bridge.writer import Event
from bridge.writer.s3.keys import append_key
from tests.contracts.journal_subject import WIDE, Reading, keys
from tests.journals.requests import Send, intercepted, recorded, refused
from tests.journals.s3.subject import S3Subject
from tests.logs.capture import capture_logs

# Servers that keep folders put "a/" before "a-b/", against the order of the bytes.
_IDS = ("a", "a-b", "a0", "A", "a/b", "..", "%2F +,", "=61", "\U0001f600" * 255, "\U0001f600" * 254)


@pytest.mark.parametrize("at_once", [1, 3])
def test_a_sweep_covers_every_entity_once_however_it_is_split(
    subject: S3Subject, monkeypatch: pytest.MonkeyPatch, at_once: int
) -> None:
    monkeypatch.setattr("bridge.journals.s3.discovery.LISTED_MAX", at_once)
    last = {pid: subject.append(pid, 2) for pid in (*_IDS, "a", "a", "a", "a0")}
    store = subject.connected()
    pages = [store.entities("")]
    while pages[-1].next:
        pages.append(store.entities(pages[-1].next))
        assert len(pages) <= len(_IDS) + 1
    assert sorted(one for page in pages for one in page.entities) == sorted(last.items())


def test_the_index_is_read_in_parts_across_its_buckets(subject: S3Subject) -> None:
    written = [(99_999, pid, 1) for pid in _IDS] + [(100_000, "a", 2), (700_000, "a", 3)]
    for time_ms, pid, nr in [*written, (700_001, "a", 4)]:
        subject.commit((pid, nr), timestamp_ms=time_ms)
    store = subject.connected()
    parts = [store.index(None, 700_000, 3)]
    while parts[-1].end:
        parts.append(store.index(parts[-1].end, 700_000, 3))
    assert sorted(key for part in parts for key in part.keys) == sorted(written)
    assert store.index((100_000, "", 0), 700_000, 9).keys == written[-2:]
    assert store.index((300_000, "", 0), 700_000, 9).keys == written[-1:]


def test_a_sweep_finds_the_rest_of_an_append_that_the_index_does_not_have(
    subject: S3Subject,
) -> None:
    subject.append("p", 5)
    subject.delete("index/")
    reading = Reading(subject, PageLimits(2, 9_999))
    assert keys(reading.page().rows) == [("p", 1), ("p", 2)]
    reading.restart()
    assert keys(reading.poll()) == [("p", 3), ("p", 4), ("p", 5)]


def test_a_range_may_begin_and_end_within_appends_and_holes(subject: S3Subject) -> None:
    for count in (3, 1, 4, 1, 2):
        subject.append("p", count)
    subject.delete(append_key("p", 5))
    there, store = [1, 2, 3, 4, 9, 10, 11], subject.connected()
    for first, last in [(1, 2), (1, 11), (2, 10), (3, 3), (4, 8), (5, 2**63 - 1), (6, 7), (11, 12)]:
        within = [nr for nr in there if first <= nr <= last]
        for most in (2, 100):
            limits = PageLimits(most, 99_999)
            [found] = store.read([EventRange("p", first, last)], limits, thorough=True)
            assert [row.sequence_nr for row in found.rows] == within[:most]
            assert found.more == (len(within) > most)


def test_a_new_append_costs_one_request_and_so_does_a_sweep(subject: S3Subject) -> None:
    wanted = [EventRange(pid, 1, subject.append(pid, 3)) for pid in "abcde"]
    store = subject.connected()
    with recorded("GetObject") as gets, recorded("ListObjectsV2") as listings:
        assert len(store.read(wanted, PageLimits(9, 9_999), thorough=False)) == 3
        assert (len(gets), len(listings)) == (3, 0)
        assert len(store.entities("").entities) == 5
        assert (len(gets), len(listings)) == (3, 1)


def test_little_more_than_a_page_is_fetched_of_a_long_entity(subject: S3Subject) -> None:
    for _ in range(8):
        subject.append("p", [Event(type="T", payload=b"x" * 3_000)])
    store = subject.connected()
    for limits in (PageLimits(2, 99_999), PageLimits(100, 7_000)):
        with recorded("GetObject") as gets:
            [found] = store.read([EventRange("p", 1, 8)], limits, thorough=False)
        assert (len(found.rows), found.more, len(gets)) == (2, True, 2)


def test_entities_and_their_appends_are_read_concurrently(subject: S3Subject) -> None:
    subject.commit(*((pid, nr) for pid in "ab" for nr in (1, 2, 3)))
    store, first_ones, others = subject.connected(), Barrier(2), Barrier(4)

    def together(send: Send, request: dict[str, Any]) -> Any:
        (first_ones if request["Key"].endswith("998.json") else others).wait(120)
        return send(**request)

    with intercepted("GetObject", together):
        found = store.read([EventRange(pid, 1, 3) for pid in "ab"], WIDE, thorough=False)
    assert [len(one.rows) for one in found] == [3, 3]


def test_a_malformed_append_blocks_only_its_entity(subject: S3Subject) -> None:
    subject.commit(("a", 1), ("a", 3), ("b", 1))
    store, sound = subject.connected(), subject.objects.get(append_key("a", 1))
    assert sound is not None
    wanted = [EventRange("a", 1, 3), EventRange("a", 2, 3), EventRange("b", 1, 1)]
    for body, why in (
        (sound.body.rstrip(), "its size"),
        (sound.body.replace(b'id": "a"', b'id": "b"'), "another entity"),
        (sound.body.replace(b"e30=", b"e30!"), "base64"),
        (sound.body.replace(b"1000", b'"secret"'), "events.0.timestamp_ms"),
        (b"secret", "Invalid JSON"),
    ):
        subject.put(append_key("a", 2), body)
        with capture_logs() as logs:
            found = [keys(one.rows) for one in store.read(wanted, WIDE, thorough=True)]
        assert found == [[("a", 1)], [], [("b", 1)]]
        assert {log["event"] for log in logs if why in log["error"]} == {"entity_cannot_be_read"}
        assert "secret" not in str(logs)
    with closing(S3Source(subject.url, None)) as source, pytest.raises(OperatorError, match="997"):
        list(source.rows())


def test_unrelated_objects_are_reported_and_block_nothing(subject: S3Subject) -> None:
    subject.append("p", 1)
    strays = ["events/p/0.txt", "index/0.txt"]
    for key in strays:
        subject.put(key, b"?")
    with capture_logs() as logs:
        assert subject.append("p", 1) == 2
        assert keys(Reading(subject).poll()) == [("p", 1), ("p", 2)]
    named = {log["object"] for log in logs if log["event"] == "object_is_not_of_the_journal"}
    assert named == set(map(subject.objects.url, strays))


def test_verify_reads_all_events_whatever_their_ids(subject: S3Subject) -> None:
    for pid in (*_IDS, "a"):
        subject.append(pid, 2)
    with closing(S3Source(subject.url, None)) as source:
        assert sorted(source.entities()) == sorted(pid.encode() for pid in _IDS)
        assert len({row[:2] for row in source.rows()}) == 2 * len(_IDS) + 2
        assert sorted(row.sequence_nr for row in source.rows_of([b"a"])) == [1, 2, 3, 4]


def test_a_renewal_does_not_undo_a_concurrent_one(subject: S3Subject) -> None:
    slow, rivals, identities = subject.connected(0), [subject.connected(1)], []
    before = slow.establish(None)

    def overtaken(send: Send, request: dict[str, Any]) -> Any:
        if rivals:
            identities.append(rivals.pop().establish(None))
        return send(**request)

    with intercepted("PutObject", overtaken):
        identities.append(slow.renew_witness(before))
    assert len({slow.establish(one) for one in (before, *identities)}) == 3


def test_a_recreated_journal_has_a_new_identity(subject: S3Subject) -> None:
    reading = Reading(subject)
    subject.installer.uninstall(None, drop_events=False)
    subject.installer.install(None)
    with pytest.raises(OperatorError, match="system identifier"):
        reading.restart()


def test_a_refused_read_is_not_mistaken_for_a_missing_event(subject: S3Subject) -> None:
    store = subject.connected()
    with refused("GetObject", "SlowDown"), pytest.raises(UnavailableError, match="throttled"):
        store.read([EventRange("p", 1, 1)], WIDE, thorough=True)


@pytest.mark.usefixtures("aws_credentials")
@pytest.mark.parametrize(
    "rest", [":9000/p", "/p?regoin=x", "/p?endpoint=", "/p?endpoint=host", "/p?region=a.b", "/../p"]
)
def test_an_invalid_url_is_refused(rest: str) -> None:
    with pytest.raises(ConfigError):
        S3Session(f"s3://shop{rest}")
