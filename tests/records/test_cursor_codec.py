"""Cursor encoding: round trips, bytes of every schema version, and invalid input."""

from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from bridge.core.model.cursor import (
    Cursor,
    EventDigest,
    JournalIdentity,
    LastEvents,
    PartitionSwitch,
    Resharding,
    Routing,
    TopicIdentity,
)
from bridge.core.model.discovery_stats import DiscoveryStats, FoundBy
from bridge.core.model.gtids import Gtid, GtidState
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.lateness import LatenessHistogram
from bridge.core.model.pg_snapshot import GENESIS, PgSnapshot
from bridge.core.model.positions import (
    BackfillPosition,
    BinlogPosition,
    GapsPosition,
    Position,
    SequencePosition,
    WalPosition,
    WatermarkPosition,
    WindowPosition,
)
from bridge.errors import OperatorError
from bridge.records import cursor_codec
from bridge.records.cursor_codec import decode_cursor, encode_cursor

_GOLDEN = Path(__file__).parent / "golden"
_HEADER_LENGTH = 10

_LONG = st.integers(-(2**63), 2**63 - 1)
_INT = st.integers(-(2**31), 2**31 - 1)
_TEXT = st.text(alphabet=st.characters(codec="utf-8"), max_size=20)
_PLACES = st.lists(_LONG | _TEXT, max_size=4).map(tuple)


@st.composite
def _windows(draw: st.DrawFn) -> WindowPosition:
    """The new snapshot ends what the old one left open, in part, and sees further."""
    low, high = draw(st.tuples(st.integers(1, 2**63), st.integers(0, 30)))
    xids = range(low, low + high)
    xip = frozenset(draw(st.lists(st.sampled_from(xids), max_size=5))) if high else frozenset()
    old = PgSnapshot(low, low + high, xip)
    if draw(st.booleans()):
        return WindowPosition(old)
    still = frozenset(xid for xid in sorted(xip) if draw(st.booleans()))
    new = PgSnapshot(low, low + high + draw(st.integers(0, 9)), still)
    return WindowPosition(old, new, draw(st.none() | _PLACES))


_IDS = st.frozensets(st.integers(-5, 60) | _LONG.map(lambda id_: id_ // 4)).map(
    lambda ids: IdRanges.of(sorted(ids))
)
_GTIDS = st.dictionaries(st.integers(0, 2**32), st.integers(1, 2**63), max_size=3).map(
    lambda last: GtidState(tuple(Gtid(domain, 7, last[domain]) for domain in sorted(last)))
)
_POSITIONS: st.SearchStrategy[Position] = st.one_of(
    st.builds(BackfillPosition, st.booleans(), st.none() | _PLACES),
    _windows(),
    st.builds(SequencePosition, _LONG),
    st.builds(GapsPosition, _LONG, _IDS, _IDS),
    st.builds(WalPosition, _LONG, _LONG),
    st.builds(BinlogPosition, _GTIDS | st.just(GtidState.parse("a:1-3:7,b:2")), _LONG),
    st.builds(WatermarkPosition, st.none() | _PLACES, _TEXT, _TEXT),
)
_CURSORS = st.builds(
    Cursor,
    app=_TEXT,
    journal=_TEXT,
    shard=_INT,
    shards=_INT,
    owner=_TEXT,
    identity=st.builds(JournalIdentity, _TEXT, _LONG, st.none() | _TEXT, st.none() | _TEXT),
    origin=_POSITIONS,
    position=_POSITIONS,
    topics=st.lists(st.builds(TopicIdentity, _TEXT, _TEXT, _INT), max_size=3).map(tuple),
    rows=_LONG,
    committed_at_ms=_LONG,
    resharding=st.none() | st.builds(Resharding, _INT, _INT),
)


@given(cursor=_CURSORS)
def test_every_cursor_reads_back(cursor: Cursor) -> None:
    found = decode_cursor(encode_cursor(cursor))
    assert (found, found.identity.log) == (cursor, cursor.identity.log)


def _fixed(origin: Position, position: Position, witness: str | None) -> Cursor:
    return Cursor(
        app="shop",
        journal="orders",
        shard=1,
        shards=2,
        owner="relay-7",
        identity=JournalIdentity("7312345678901234567", 3, witness),
        origin=origin,
        position=position,
        topics=(TopicIdentity("shop.ж", "Zm9vYmFy", 6), TopicIdentity("shop.b", "YmF6", 12)),
        rows=123_456_789_012,
        committed_at_ms=1_700_000_000_123,
    )


_OLD = PgSnapshot(700, 720, frozenset({700, 710}))
_NEW = PgSnapshot(710, 800, frozenset({710, 799}))
_GOLDEN_CURSORS = {
    "window": _fixed(
        BackfillPosition(False), WindowPosition(_OLD, _NEW, (5_000_000_000, "order-ж", 17)), "w-1"
    ),
    "between-windows": _fixed(WindowPosition(GENESIS), WindowPosition(_OLD), "w-2"),
    "history": _fixed(
        BackfillPosition(True), BackfillPosition(True, (1_699_999_999_999, "order-1", 4)), None
    ),
    "sequence": _fixed(SequencePosition(0), SequencePosition(9_876_543_210), None),
}


_SECOND = {
    "": _GOLDEN_CURSORS["window"],
    "-resharding": replace(_GOLDEN_CURSORS["window"], resharding=Resharding(2, 4)),
}


_THIRD = _fixed(
    GapsPosition(0),
    GapsPosition(
        30_000_900,
        IdRanges(((1, 29_999_999), (30_000_007, 30_000_007))),
        IdRanges(((30_000_003,) * 2,)),
    ),
    "w-3",
)


_FOURTH = {
    "wal": _fixed(BackfillPosition(False), WalPosition(9_876_543_210, 17), "w-4"),
    "binlog": _fixed(
        BackfillPosition(False),
        BinlogPosition(GtidState((Gtid(0, 1, 5_000_000_000), Gtid(3, 2, 7))), 12),
        "w-4",
    ),
    "watermark": _fixed(
        WatermarkPosition(),
        WatermarkPosition(
            (1_700_000_000_123, "order-ж", 7),
            "-3074457345",
            "8265",
            DiscoveryStats(
                Counter({FoundBy.FEED: 9, FoundBy.RECHECK: 8}),
                LatenessHistogram.of([7, 840]),
                *range(1, 7),
            ),
        ),
        "w-4",
    ),
}


@pytest.mark.parametrize("kind", sorted(_FOURTH))
def test_bytes_of_the_fourth_version_are_read_for_ever(kind: str) -> None:
    golden = bytes.fromhex((_GOLDEN / f"cursor-v4-{kind}.hex").read_text())
    assert decode_cursor(golden) == _FOURTH[kind]


_FIFTH = replace(
    _GOLDEN_CURSORS["window"],
    routing=Routing("shop.{tag}", (("paid", "payments"),), "shop-all", "layout bridge"),
    last_events=LastEvents(
        "w-0", (EventDigest("order-ж", 17, 4_000_000_000), EventDigest("\udcff", 1, None))
    ),
)


def test_bytes_of_the_fifth_version_are_read_for_ever() -> None:
    golden = bytes.fromhex((_GOLDEN / "cursor-v5-window.hex").read_text())
    assert decode_cursor(golden) == decode_cursor(encode_cursor(_FIFTH)) == _FIFTH


def test_bytes_of_the_sixth_version_are_read_for_ever() -> None:
    topic = TopicIdentity("shop.paid", "id-1", 4, (PartitionSwitch(2, 4, ((0, 17),)),))
    found = decode_cursor(bytes.fromhex((_GOLDEN / "cursor-v6-window.hex").read_text()))
    assert (found, found.identity.log) == (replace(_FIFTH, topics=(topic,)), None)


def test_bytes_of_the_seventh_version_are_read_for_ever() -> None:
    found = decode_cursor(bytes.fromhex((_GOLDEN / "cursor-v7-wal.hex").read_text()))
    assert (found, found.position.last_number) == (_FOURTH["wal"], 0)


@pytest.mark.parametrize("kind", ["wal", "binlog"])
def test_a_position_in_a_log_keeps_its_last_number(kind: str) -> None:
    position = replace(_FOURTH[kind].position, last_number=2**62)
    found = decode_cursor(encode_cursor(replace(_FOURTH[kind], position=position)))
    assert found.position.last_number == 2**62


def test_bytes_of_the_third_version_are_read_for_ever() -> None:
    golden = bytes.fromhex((_GOLDEN / "cursor-v3-gaps.hex").read_text())
    assert decode_cursor(golden) == _THIRD


@pytest.mark.parametrize("kind", sorted(_SECOND))
def test_bytes_of_the_second_version_are_read_for_ever(kind: str) -> None:
    golden = bytes.fromhex((_GOLDEN / f"cursor-v2-window{kind}.hex").read_text())
    assert decode_cursor(golden) == _SECOND[kind]


@pytest.mark.parametrize("kind", sorted(_GOLDEN_CURSORS))
def test_bytes_of_the_first_version_are_read_for_ever(kind: str) -> None:
    golden = bytes.fromhex((_GOLDEN / f"cursor-v1-{kind}.hex").read_text())
    assert decode_cursor(golden) == _GOLDEN_CURSORS[kind]


def test_every_golden_file_belongs_to_a_test() -> None:
    names = {f"cursor-v1-{kind}.hex" for kind in _GOLDEN_CURSORS}
    names |= {f"cursor-v2-window{kind}.hex" for kind in _SECOND}
    names |= {"cursor-v3-gaps.hex", "cursor-v5-window.hex", "cursor-v6-window.hex"}
    names |= {"cursor-v7-wal.hex"}
    names |= {f"cursor-v4-{kind}.hex" for kind in _FOURTH}
    assert {path.name for path in _GOLDEN.iterdir()} == names


def test_a_cursor_begins_with_marker_and_fingerprint_of_its_schema() -> None:
    first = encode_cursor(_GOLDEN_CURSORS["window"])
    other = encode_cursor(_GOLDEN_CURSORS["sequence"])
    assert first[:2] == b"\xc3\x01"
    assert first[:_HEADER_LENGTH] == other[:_HEADER_LENGTH]


@given(data=st.binary(max_size=40))
@example(data=b"")
@example(data=b"\xc3\x01")
@example(data=b"\xc3\x01" + bytes(8))
def test_bytes_of_an_unknown_schema_are_left_to_the_operator(data: bytes) -> None:
    with pytest.raises(OperatorError, match="no cursor schema that this version knows"):
        decode_cursor(data)


@pytest.mark.parametrize("kind", sorted(_GOLDEN_CURSORS))
def test_a_truncated_cursor_is_refused_wherever_it_ends(kind: str) -> None:
    data = encode_cursor(_GOLDEN_CURSORS[kind])
    for length in range(len(data)):
        with pytest.raises(OperatorError):
            decode_cursor(data[:length])


def test_a_cursor_with_trailing_bytes_is_refused() -> None:
    with pytest.raises(OperatorError, match="trailing bytes"):
        decode_cursor(encode_cursor(_GOLDEN_CURSORS["window"]) + b"\0")


@given(body=st.binary(max_size=200))
@example(body=b"\xff" * 9 + b"\x01")
@example(body=b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01")
def test_garbage_after_a_known_header_is_refused_or_a_cursor(body: bytes) -> None:
    header = encode_cursor(_GOLDEN_CURSORS["window"])[:_HEADER_LENGTH]
    _refused_or_read(header + body)


@given(flips=st.lists(st.tuples(st.integers(0, 10**6), st.integers(1, 255)), min_size=1))
def test_a_damaged_cursor_is_refused_or_a_cursor(flips: list[tuple[int, int]]) -> None:
    data = bytearray(encode_cursor(_GOLDEN_CURSORS["window"]))
    for where, change in flips:
        data[_HEADER_LENGTH + where % (len(data) - _HEADER_LENGTH)] ^= change
    _refused_or_read(bytes(data))


def _refused_or_read(data: bytes) -> None:
    """No other error may escape, and nothing half-read: what is read must be writable again."""
    try:
        cursor = decode_cursor(data)
    except OperatorError:
        return
    assert decode_cursor(encode_cursor(cursor)) == cursor


@pytest.mark.parametrize("change", [{"surprise": 1}, {"rows": None}, {"app": 5}])
def test_a_record_that_is_not_as_the_schema_says_is_never_written(
    change: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    to_record = cursor_codec._to_record
    monkeypatch.setattr(cursor_codec, "_to_record", lambda cursor: {**to_record(cursor), **change})
    with pytest.raises((ValueError, TypeError)):
        encode_cursor(_GOLDEN_CURSORS["window"])


def test_a_sort_key_beyond_64_bits_is_never_written() -> None:
    cursor = _fixed(SequencePosition(2**63), SequencePosition(1), None)
    with pytest.raises(OverflowError):
        encode_cursor(cursor)
