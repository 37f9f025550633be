"""A connection to the log that goes silent is reported, and then replaced."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from sqlalchemy import make_url

from bridge.errors import UnavailableError
from bridge.journals.log import silence as log_silence
from bridge.journals.log.silence import LogSilence, silent_log
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.integration.forwarder import Forwarder
from tests.journals.mysql.subject import ACTOR_TS_LOG, MysqlSubject
from tests.journals.postgres.subject import PostgresSubject
from tests.journals.postgres.wal.test_journal import TABLE
from tests.waiting import wait_until


@pytest.fixture(autouse=True)
def _short_limits(monkeypatch):
    monkeypatch.setattr(log_silence, "_of_relays", {})
    monkeypatch.setattr(log_silence, "FIRST_LIMIT_S", 3.0)
    monkeypatch.setattr(log_silence, "UNREADY_S", 0.1)


def _is_replaced(url, subject_of, request, awaited):
    url = make_url(url)
    with Forwarder(url.host, url.port) as way:
        plain = {"sslmode": "disable"} if "postgres" in url.drivername else {"ssl_disabled": "true"}
        through = url.set(port=way.port).update_query_dict(plain)
        with closing(subject_of(through.render_as_string(hide_password=False))) as subject:
            subject.installer().install(None)
            reading = Reading(subject)
            subject.commit(("p", 1))
            assert keys(reading.poll()) == [("p", 1)]
            assert silent_log((APP, NAME)) is None

            assert way.silence_open(request)
            subject.commit(("p", 2))
            with ThreadPoolExecutor() as pool:
                polling = pool.submit(reading.poll)
                error = wait_until(lambda: silent_log((APP, NAME)), 30, "the silence is reported")
                assert f"stopped sending {awaited}" in error.what
                assert silent_log((APP, "another")) is None
                with pytest.raises(UnavailableError):
                    polling.result()
            reading.restart()
            silence = log_silence._of_relays[(APP, NAME), 0, awaited]
            assert silence.limit_s == 6
            assert keys(reading.poll()) == [("p", 2)]
            assert (silence.limit_s, silent_log((APP, NAME))) == (3, None)


def _wal(url):
    return PostgresSubject(url, TABLE)


def _binlog(url):
    return MysqlSubject(url, ACTOR_TS_LOG)


def test_a_silent_wal_sender(database_url):
    _is_replaced(database_url, _wal, b"START_REPLICATION", "its log")


def test_a_silent_binlog_dump(logged_url):
    _is_replaced(logged_url, _binlog, b"heartbeat_period", "its log")


def test_all_connections_to_postgres_go_silent(database_url):
    _is_replaced(database_url, _wal, b"bridge relay", "responses")


def test_all_connections_to_mysql_go_silent(logged_url):
    _is_replaced(logged_url, _binlog, b"sql_big_selects", "responses")


def test_a_reader_that_is_busy_elsewhere_is_not_silent(monkeypatch):
    now = [0.0]
    monkeypatch.setattr(log_silence.time, "monotonic", lambda: now[0])
    silence = LogSilence(20)
    silence.begin()
    now[0] = 1
    silence.suspend()
    now[0] = 100  # it has waited for Kafka
    assert silence.silent_s == 1
    silence.give_up()
    assert (silence.silent_s, silence.limit_s) == (0, 20)
