"""The whole path works on a server whose defaults are unusual."""

import json

import pytest
from ruamel.yaml import YAML
from sqlalchemy import event, make_url

from tests.hostile.relays import Relay
from tests.integration.cleaning import left_by_clean_up
from tests.integration.poller import PolledOutbox
from tests.services.mysql import READABLE_LOG
from tests.waiting import wait_until

_MYSQL_DEFAULTS = {
    "autocommit": "0",
    "completion-type": "CHAIN",
    "default-time-zone": "+05:30",
    "sql-mode": "ANSI,NO_BACKSLASH_ESCAPES,TRADITIONAL,ONLY_FULL_GROUP_BY,PAD_CHAR_TO_FULL_LENGTH",
    "transaction-isolation": "SERIALIZABLE",
    "init-connect": "SET NAMES latin1; SET autocommit = 0, sql_safe_updates = 1,"
    " sql_select_limit = 1, sql_quote_show_create = 0, group_concat_max_len = 4;"
    " START TRANSACTION",
    "log-bin-trust-function-creators": "1",
}
# `init_connect` does not run for a user with SUPER, so this one has only what the manual asks for.
_GLOBAL_PRIVILEGES = {
    "mariadb": "PROCESS, REPLICATION SLAVE, BINLOG MONITOR",
    "mysql": "PROCESS, REPLICATION SLAVE, REPLICATION CLIENT, XA_RECOVER_ADMIN",
}
_POSTGRES_DEFAULTS = {
    "ROLE": {
        "default_transaction_isolation": "serializable",
        "idle_in_transaction_session_timeout": "50ms",
        "lock_timeout": "1ms",
        "quote_all_identifiers": "on",
        "search_path": "public",
        "standard_conforming_strings": "off",
        "statement_timeout": "200ms",
        "transform_null_equals": "on",
    },
    "DATABASE": {
        "array_nulls": "off",
        "bytea_output": "escape",
        "client_encoding": "LATIN1",
        "DateStyle": "German",
        "default_transaction_deferrable": "on",
        "IntervalStyle": "sql_standard",
        "TimeZone": "Asia/Kolkata",
    },
}
_DAY_MS = 86_400_000
_KEYS = ["a", "back\\slash", "Łódź ☃"]


def _as_user(url, user):
    return make_url(url).set(username=user).render_as_string(hide_password=False)


def _mysql(request, product, folder, kafka, app):
    """Return the application, and bridge's URL."""
    url = request.getfixturevalue("mysql_database")(product, **READABLE_LOG, **_MYSQL_DEFAULTS)
    outbox, user = PolledOutbox(folder, url, kafka.bootstrap_servers, app), app.replace("-", "_")
    outbox.sql(
        f"CREATE USER {user}",
        f"GRANT ALL ON {make_url(url).database}.* TO {user}",
        f"GRANT {_GLOBAL_PRIVILEGES[product]} ON *.* TO {user}",
    )
    return outbox, _as_user(url, user)


def _postgresql(request, _, folder, kafka, app):
    url, role = request.getfixturevalue("database_url"), app.replace("-", "_")
    outbox = PolledOutbox(folder, url, kafka.bootstrap_servers, app)
    names = {"ROLE": role, "DATABASE": make_url(url).database}
    outbox.sql(f"CREATE ROLE {role} LOGIN SUPERUSER")
    for kind, settings in _POSTGRES_DEFAULTS.items():
        outbox.sql(*(f"ALTER {kind} {names[kind]} SET {k} = '{v}'" for k, v in settings.items()))

    @event.listens_for(outbox.engine, "do_connect")
    def as_the_application(_dialect, _record, _arguments, options):
        options["client_encoding"] = "UTF8"

    return outbox, _as_user(url, role)


@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
@pytest.mark.parametrize(
    "product", ["postgresql", "mariadb", pytest.param("mysql", marks=pytest.mark.stores)]
)
@pytest.mark.slow_cases("postgresql-log", "mariadb-trigger")
def test_from_discover_to_the_clean_up(request, product, log, tmp_path, kafka, app):
    set_up = _postgresql if product == "postgresql" else _mysql
    outbox, url = set_up(request, product, tmp_path, kafka, app)
    outbox.add(*_KEYS)

    options = ("--bootstrap-servers", outbox.servers, "--app", app)
    proposal = YAML(typ="safe").load(outbox.bridge.call("discover", url, *options))
    [journal] = proposal["journals"].values()
    assert journal["ordering"] == outbox.log_ordering
    outbox.configure_for(log=log, url=url, columns=journal["columns"], delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.bridge.call("check", "--connect")
    outbox.add(*_KEYS)
    keeping_rows = outbox.bridge.but_for("journals.orders.delete_after_ms", _DAY_MS, "keep.yaml")
    with Relay(keeping_rows) as relay:
        outbox.add(*_KEYS)
        wait_until(lambda: outbox.consumed() == outbox.written, 90, "all events are published")
        assert relay.terminate() == 0
    assert '"level": "error"' not in relay.printed()

    if outbox.is_postgres:
        seconds = outbox.sql("SELECT extract(epoch FROM created_at) FROM outbox")
        written_ms = sorted(int(second * 1_000) for (second,) in seconds)
        assert sorted(record.timestamp_ms for record in outbox.records()) == written_ms
    assert outbox.verified() == {"compared": 3 * len(_KEYS)}
    assert json.loads(outbox.bridge.call("status", "--json"))["journals"]
    assert left_by_clean_up(outbox) == []
