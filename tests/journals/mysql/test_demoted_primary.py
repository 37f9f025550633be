"""A primary that becomes a replica keeps its sessions; even an administrator's must not write."""

from contextlib import closing

import pytest

from bridge.errors import SetupError
from bridge.journals.mysql.polling.outbox import MysqlOutbox
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, Reading
from tests.journals.mysql.subject import ACTOR_TS, MysqlSubject


def test_neither_the_reader_nor_the_purge_continues_on_it(private_mysql):
    server = private_mysql()
    with closing(MysqlSubject(server.create_database(), ACTOR_TS)) as journal:
        journal.installer().install(None)
        reading = Reading(journal)
        journal.commit(("p", 1))
        assert len(reading.poll()) == 1
        outbox = journal.close_later(MysqlOutbox(SqlTarget((APP, NAME), journal.url, ACTOR_TS)))
        checkpoint = outbox.checkpoint()
        journal.commit(("p", 2))
        server.run("SET GLOBAL read_only = ON")
        logged = server.logged()
        for step in (
            reading.poll,
            reading.renew_witness,
            reading.restart,
            lambda: outbox.release(checkpoint, reading.cursor, []),
        ):
            with pytest.raises(SetupError, match="read-only") as refusal:
                step()
            assert refusal.value.code == "database-not-primary"
        assert server.logged() == logged
