"""Installing while a session locks the journal: writers proceed, and the error names the
blocker.
"""

import pytest
from tenacity.wait import wait_base

from bridge.errors import SetupError
from bridge.journals.postgres.db.table import Install
from bridge.journals.postgres.setup.plan_and_apply import install
from bridge.journals.shared.lock_retry import LockRetry
from tests.journals.dumps import schema_dump
from tests.journals.postgres.foreign import ForeignJournal, Writers
from tests.waiting import wait_until

INSTALLS: list[Install] = ["outbox", "columns"]


@pytest.mark.parametrize("how", INSTALLS)
def test_times_out_naming_the_blocker_and_lets_writers_through(
    foreign: ForeignJournal, how: Install
) -> None:
    before = schema_dump(foreign.url)
    blocker = foreign.connect(foreign.writer, application="slow importer")
    writers = Writers(foreign, count=2)
    written: list[int] = []

    class ThreePauses(LockRetry):
        def attempts(self):
            yield 1
            for number in (2, 3, 4):
                written.append(writers.total())
                wait_until(lambda: writers.total() > written[-1] + 4, what="writers get through")
                yield number

    with blocker.transaction():
        foreign.append(blocker, "slow", 1)
        writers.start()
        try:
            wait_until(lambda: writers.total() > 20, what="writers run")
            with pytest.raises(SetupError) as caught:
                install(foreign.connect(foreign.owner), foreign.table(how), retry=ThreePauses())
        finally:
            writers.stop()
    pid = blocker.info.backend_pid
    assert f"pid {pid} (" in caught.value.what
    assert "application slow importer, RowExclusiveLock)" in caught.value.what
    assert writers.errors == []
    assert len(written) == 3, "it gave way until its limit was over"
    assert schema_dump(foreign.url) == before
    foreign.install(how)


def test_names_a_prepared_transaction(foreign: ForeignJournal) -> None:
    writer = foreign.connect(foreign.writer)
    writer.execute("BEGIN")
    foreign.append(writer, "p", 1)
    writer.execute("PREPARE TRANSACTION 'forgotten'")
    with pytest.raises(SetupError, match="blocked by prepared transaction 'forgotten' "):
        foreign.install("outbox", limit_s=0.3)


def test_pauses_between_tries_are_random_and_short(foreign: ForeignJournal) -> None:
    pauses: set[float] = set()

    class Recorded(wait_base):
        def __call__(self, retry_state):
            pauses.add(LockRetry().pause(retry_state))
            if len(pauses) == 3:
                raise InterruptedError
            return 0

    blocker = foreign.connect(foreign.writer)
    with blocker.transaction():
        foreign.append(blocker, "p", 1)
        with pytest.raises(InterruptedError):
            install(
                foreign.connect(foreign.owner),
                foreign.table("outbox"),
                retry=LockRetry(pause=Recorded()),
            )
    assert all(0.05 <= pause <= 0.5 for pause in pauses)


def test_refuses_a_connection_without_autocommit(foreign: ForeignJournal) -> None:
    conn = foreign.connect(foreign.owner)
    conn.autocommit = False
    with pytest.raises(ValueError, match="autocommit"):
        install(conn, foreign.table("outbox"), retry=LockRetry(1.0))
