"""The log can be read in a process that has many open files."""

import os
import resource
from contextlib import ExitStack, closing

import pytest

from tests.contracts.journal_subject import Reading
from tests.journals.postgres.wal.test_journal import TABLE, Shop

_FD_SETSIZE = 1024


@pytest.fixture
def low_descriptors_taken():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        if soft < 2 * _FD_SETSIZE:
            resource.setrlimit(resource.RLIMIT_NOFILE, (2 * _FD_SETSIZE, hard))
            stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        descriptor = 0
        while descriptor < _FD_SETSIZE:
            descriptor = os.open(os.devnull, os.O_RDONLY)
            stack.callback(os.close, descriptor)
        yield


@pytest.mark.usefixtures("low_descriptors_taken")
def test_a_socket_may_have_a_number_that_select_rejects(database_url):
    with closing(Shop(database_url, TABLE)) as shop:
        reading = Reading(shop)
        assert reading.poll() == []
        shop.fill("a", 1, 1)
        assert [row.persistence_id for row in reading.poll()] == ["a"]
