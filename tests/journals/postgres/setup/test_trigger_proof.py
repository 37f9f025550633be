"""`check` finds a trigger that cannot run, and `init` reads no table that hides rows from it."""

import psycopg
import pytest

from bridge.errors import SetupError
from bridge.journals.postgres.setup.inspect import inspect
from bridge.journals.postgres.setup.plan_and_apply import install
from bridge.journals.shared.lock_retry import LockRetry
from tests.contracts.journal_subject import Reading
from tests.journals.postgres.application import DEBEZIUM, MakeApplication, payloads
from tests.journals.postgres.foreign import ForeignJournal

_FAULTS = {
    "REVOKE INSERT ON {outbox} FROM {owner}": "lacks INSERT ON",
    "REVOKE ALL ON {schema}.bridge_outbox_ordering_seq FROM {owner}": "lacks USAGE ON",
    "REVOKE USAGE ON SCHEMA {schema} FROM {owner}": "lacks USAGE ON SCHEMA",
    "ALTER FUNCTION {schema}.bridge_outbox_copy OWNER TO {writer}": "role Wri'ter",
    "ALTER TABLE {outbox} ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY": "lacks BYPASSRLS",
    "ALTER TABLE {outbox} ADD tenant text NOT NULL": "column tenant of",
    "ALTER TABLE {outbox} ADD CONSTRAINT short CHECK (payload = '')": "has constraint short",
}


@pytest.mark.parametrize("fault", _FAULTS)
def test_a_fault_that_fails_inserts_is_reported(foreign: ForeignJournal, fault: str) -> None:
    foreign.install("outbox")
    admin = foreign.connect()
    assert inspect(admin, foreign.table("outbox")).findings == ()
    foreign.run(admin, fault)
    with pytest.raises(psycopg.DatabaseError):
        foreign.append(foreign.connect(foreign.writer), "p", 1)
    found = inspect(admin, foreign.table("outbox")).findings
    assert any(_FAULTS[fault] in finding.what for finding in found), found


def test_init_does_not_succeed_with_a_trigger_that_cannot_run(foreign: ForeignJournal) -> None:
    foreign.install("outbox")
    foreign.run(foreign.connect(), "ALTER TABLE {outbox} ADD tenant text NOT NULL")
    with pytest.raises(SetupError, match="cannot run: column tenant"):
        foreign.install("outbox")


def test_init_refuses_to_miss_rows_under_forced_row_security(
    foreign: ForeignJournal, application: MakeApplication
) -> None:
    app, admin = application(DEBEZIUM, "debezium-outbox", "outbox"), foreign.connect()
    app.run("INSERT INTO outbox (aggregateid, payload) VALUES ('a', '1')")
    app.run("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
    foreign.run(admin, "GRANT CREATE ON SCHEMA public TO {owner}")
    for table in ("outbox", "outbox_open", "outbox_done"):
        foreign.run(admin, f"ALTER TABLE {table} OWNER TO {{owner}}")
    owner = foreign.connect(foreign.owner)
    with pytest.raises(SetupError, match=r"(?s)row level security.*BYPASSRLS"):
        install(owner, app.table, retry=LockRetry(5.0))
    foreign.run(admin, "ALTER ROLE {owner} BYPASSRLS")
    install(owner, app.table, retry=LockRetry(5.0))
    assert payloads(Reading(app).poll()) == ["1"]
