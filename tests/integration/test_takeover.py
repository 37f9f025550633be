"""Several relays of one journal: one is active, the others stand by, and nothing is duplicated."""

import re
import signal
from collections.abc import Callable
from urllib.parse import urlsplit

import pytest

from tests.hostile.relays import Relay
from tests.integration.conftest import LONG_SESSIONS, StageFactory
from tests.integration.forwarder import Forwarder
from tests.integration.stage import Stage, let_pass, rows
from tests.waiting import wait_until

_UNAVAILABLE, _FENCED = 4, 5
_BACKLOG = 5000


def _write_backlog(stage: Stage) -> None:
    stage.append([e for n in range(_BACKLOG // 50) for e in rows(f"e-{n}", 50)])


def _wait_for_records(stage: Stage, relay: Relay, number: int) -> None:
    def reached() -> bool:
        relay.check_alive()
        return stage.reader.log_length(stage.topic(), 1) >= number

    wait_until(reached, 30, f"{number} records")


def _wait_for_words(relay: Relay, *words: str) -> None:
    def said() -> bool:
        relay.check_alive()
        return all(word in relay.printed() for word in words)

    wait_until(said, 30, f"the relay to say {words}")


def test_the_second_relay_stands_by_and_takes_over_when_the_first_is_stopped(
    make_stage: StageFactory,
) -> None:
    stage = make_stage(more=LONG_SESSIONS)
    _write_backlog(stage)
    with stage.relay("first") as first:
        _wait_for_records(stage, first, 500)
        with stage.relay("second") as second:
            _wait_for_words(second, "stands_by", '"warm"')
            assert "attached" not in second.printed()
            assert first.terminate() == 0
            _wait_for_words(second, "leads", "attached")
            stage.append(rows("more", 100))
            stage.wait_for(stage.stored())
            assert second.terminate() == 0
            assert "failed" not in second.printed()
    stage.judge()


def test_the_second_relay_takes_over_when_the_first_is_killed(stage: Stage) -> None:
    _write_backlog(stage)
    with stage.relay("first") as first:
        _wait_for_records(stage, first, 500)
        with stage.relay("second") as second:
            _wait_for_words(second, "stands_by")
            first.kill()
            _wait_for_words(second, "leads")
            stage.append(rows("more", 100))
            stage.wait_for(stage.stored())
    stage.judge()


def test_a_frozen_relay_comes_back_stands_by_and_takes_over_again(stage: Stage) -> None:
    _write_backlog(stage)
    with stage.relay("first") as first:
        _wait_for_records(stage, first, 500)
        with stage.relay("second") as second:
            _wait_for_words(second, "stands_by")
            first.pause()
            stage.append(rows("meanwhile", 100))
            _wait_for_words(second, "leads")
            stage.wait_for(stage.stored())
            first.resume()
            # It learns of the takeover from the group or by being fenced, whichever comes first.
            ends = ("gave_up", "gave_way", "no longer assigned")
            wait_until(lambda: any(end in first.printed() for end in ends), 30, "its shard to end")
            stage.append(rows("more", 100))
            stage.wait_for(stage.stored())
            assert second.terminate() == 0
            stage.append(rows("last", 100))
            stage.wait_for(stage.stored())
            assert first.terminate() == 0
    stage.judge()


@pytest.mark.parametrize(
    ("harm", "stall_ms", "words"),
    [
        pytest.param(Forwarder.silence, 8_000, "shard 0 made no progress", id="hangs"),
        pytest.param(
            Forwarder.cut, 120_000, "has not reached the database", id="cut", marks=pytest.mark.slow
        ),
    ],
)
@pytest.mark.slow
def test_a_relay_without_its_database_leaves_its_shard_to_one_that_has_it(
    make_stage: StageFactory, harm: Callable[[Forwarder], None], stall_ms: int, words: str
) -> None:
    stage = make_stage(more={"relay": {"stall_ms": stall_ms}})
    stage.append(rows("before", 100))
    where = urlsplit(stage.url)
    with Forwarder(where.hostname or "", where.port or 5432) as way:
        user, _ = where.netloc.split("@")
        url = where._replace(netloc=f"{user}@127.0.0.1:{way.port}").geturl()
        with stage.relay_by(url, "first") as first:
            stage.wait_for(stage.stored())
            with stage.relay("second") as second:
                _wait_for_words(second, "stands_by")
                harm(way)
                stage.append(rows("meanwhile", 100))
                stage.wait_for(stage.stored(), timeout_s=90)
                assert first.wait(30) == _UNAVAILABLE
                assert words in first.printed()
    stage.judge()


@pytest.mark.slow
def test_a_relay_that_loses_its_database_sessions_reconnects(stage: Stage) -> None:
    _write_backlog(stage)
    with stage.relay() as relay:
        for part in range(1, 4):
            _wait_for_records(stage, relay, part * 1000)
            # There are none while it is reconnecting.
            wait_until(stage.end_relay_sessions, what="sessions of the relay to end")
        stage.wait_for(stage.stored())
        stage.append(rows("more", 10))
        stage.wait_for(stage.stored())
        relay.check_alive()
    assert re.search("terminating connection|server closed the connection", relay.printed())
    stage.judge()


@pytest.mark.slow
def test_a_relay_that_was_frozen_longer_than_every_time_out_does_no_harm(stage: Stage) -> None:
    _write_backlog(stage)
    with stage.relay("first") as first:
        _wait_for_records(stage, first, 500)
        with stage.relay("second") as second:
            _wait_for_words(second, "stands_by")
            first.pause()
            let_pass(30)
            stage.append(rows("more", 100))
            stage.wait_for(stage.stored())
            first.resume()
            _wait_for_words(first, "gave_up")
            stage.wait_for(stage.stored())
            second.check_alive()
    stage.judge()


def test_a_relay_until_caught_up_does_not_disturb_one_that_runs(stage: Stage) -> None:
    with stage.relay() as relay:
        _wait_for_words(relay, "attached")
        with Relay(stage.bridge, "relay", "--until-caught-up") as other:
            assert other.wait(60) == _FENCED
            assert "relays are running for it" in other.printed()
        relay.check_alive()


@pytest.mark.slow
def test_a_relay_that_is_alone_again_after_a_crash_resumes(stage: Stage) -> None:
    _write_backlog(stage)
    with stage.relay("first") as first:
        _wait_for_records(stage, first, 500)
        first.kill()
    stage.bridge.run("relay", "--until-caught-up")
    stage.judge()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_standby_exits_at_once_when_stopped(stage: Stage, number: int) -> None:
    with stage.relay("first") as first:
        _wait_for_words(first, "leads")
        with stage.relay("second") as second:
            _wait_for_words(second, "stands_by")
            second.send(number)
            assert second.wait(10) == 0
        first.check_alive()
