"""A reader leaves nothing behind when it attaches again, as it does after each failure."""

import gc
import logging
import os
import ssl
import threading

import pymysql
import pytest

from bridge.config import Config
from bridge.errors import UnavailableError
from bridge.journals.mysql.db.session import connect
from bridge.journals.registry import open_installer, open_journal
from tests.contracts.journal_subject import WIDE, Reading
from tests.hostile.stores import STORES
from tests.services.ports import reserve_port
from tests.soak.usage import SLACK, growth, usage_of
from tests.waiting import wait_until

_LONG, _SAMPLES = 504, 8


class _Configured:
    """As much of a `JournalSubject` as `Reading` needs, for an empty journal."""

    def __init__(self, url, ordering="auto"):
        journals = {"orders": {"url": url, "layout": "bridge", "ordering": ordering}}
        self._config = Config.model_validate(
            {"app": "shop", "kafka": {"bootstrap_servers": "unused:9092"}, "journals": journals}
        )
        open_installer(self._config, "orders").install(None)

    def journal(self, limits=WIDE, _start=None):
        return open_journal(self._config, "orders", limits)

    def published(self, rows):
        pass


@pytest.fixture(autouse=True)
def _nothing_else_counts():
    """Turn off automatic collections, and the log records that pytest would keep."""
    gc.disable()
    logging.disable()
    yield
    logging.disable(logging.NOTSET)
    gc.enable()


def _living(kind):
    return sum(issubclass(type(one), kind) for one in gc.get_objects())


def _pymongo_threads():
    return sum(thread.name.startswith("pymongo") for thread in threading.enumerate())


def _require_level(subject, times):
    most_threads = _pymongo_threads() + SLACK.threads
    reading, samples, objects = Reading(subject), [], []
    try:
        for _ in range(_SAMPLES):
            for _ in range(times // _SAMPLES):
                reading.journal.attach(reading.cursor)
                reading.page()
            # A closed client's threads sleep for half a second before they end. Without this wait,
            # a sample would show how fast the last attaches were.
            wait_until(lambda: _pymongo_threads() <= most_threads, 30, "closed clients have ended")
            gc.collect()
            samples.append(usage_of(os.getpid()))
            objects.append(len(gc.get_objects()))
    finally:
        reading.journal.close()
    print(samples[_SAMPLES // 4], samples[-1], objects)
    assert growth(samples) == []
    assert min(objects[-2:]) - objects[1] < times // 2, "an object stays for each time"


@pytest.mark.parametrize(
    ("scheme", "times"),
    [
        ("sqlite", 48),
        pytest.param("sqlite", _LONG, marks=pytest.mark.slow),
        pytest.param("generic+sqlite", _LONG, marks=pytest.mark.slow),
    ],
)
def test_on_sqlite(scheme, times, tmp_path):
    (tmp_path / "journal.db").touch()
    _require_level(_Configured(f"{scheme}:///{tmp_path / 'journal.db'}"), times)


@pytest.mark.slow
@pytest.mark.stores
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize(
    "name", ["cassandra-bridge", "dynamodb-bridge", "mongodb-bridge", "s3-moto"]
)
def test_on_other_stores(name):
    with STORES[name]() as store:
        _require_level(store.subject, _LONG)


@pytest.mark.parametrize("ordering", ["gaps", "binlog"])
def test_closed_connections_do_not_wait_for_a_collection(logged_url, ordering):
    reading, counts = Reading(_Configured(logged_url, ordering)), []
    try:
        for _ in range(4):
            reading.journal.attach(reading.cursor)
            reading.page()
            counts.append(_living(pymysql.Connection))
    finally:
        reading.journal.close()
    assert counts[-1] <= counts[0]


def test_refused_attempts_leave_no_certificates_behind():
    port, counts = reserve_port(), []
    try:
        for _ in range(3):
            with pytest.raises(UnavailableError):
                connect(f"mysql+pymysql://relay@127.0.0.1:{port.number}/shop", "connecting")
            counts.append(_living(ssl.SSLContext))
    finally:
        port.release()
    assert counts[-1] <= counts[0]
