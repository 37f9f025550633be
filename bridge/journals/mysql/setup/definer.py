"""Prove that the triggers can run, without writing to the application's table.

A trigger runs as its definer, and fails every INSERT once that account is dropped or loses a
privilege. Only administrators may read other accounts. So `init` creates the procedure
`bridge_probe` with the same definer: any user may be allowed to call it, and it fails as the
triggers would.
"""

import hashlib
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, Literal, NamedTuple

from bridge.errors import SetupError
from bridge.journals.mysql.db.column_sql import literal
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import KEYS_TABLE, OUTBOX, TAGS_TABLE, MysqlTable, quoted
from bridge.journals.mysql.setup.ddl import MysqlStep, quoted_account
from bridge.journals.mysql.setup.trigger_check import Triggers
from bridge.journals.ports.findings import Finding, warning

__all__ = ["Definer"]

_NO_SUCH_ACCOUNT: Final = frozenset({1045, 1141, 1446, 1449, 1698})
"""Also "access denied", with which a server hides from other users that the account is missing."""

_LACKS_PRIVILEGE: Final = frozenset({1142, 1143, 1227})


class _Verdict(NamedTuple):
    kind: Literal["works", "fails", "unknown"]
    reason: str = ""


class Definer:
    """The account that a journal's installed triggers run as, at one moment."""

    def __init__(self, session: MysqlSession, table: MysqlTable, triggers: Triggers) -> None:
        self._session = session
        self._table = table
        self._user = str(session.value("SELECT CURRENT_USER()"))
        self._accounts = sorted({trigger.definer for trigger in triggers.installed.values()} - {""})
        uses = [
            *self._table_uses(),
            *(_sql("may_trigger", trigger=trigger) for trigger in table.triggers),
        ]
        self._body = ";\n  ".join(uses)
        self._label = hashlib.sha256(self._body.encode()).hexdigest()[:8]
        self._probe = [tuple(row) for row in session.rows(_sql("of_probe"))]
        self._verdict = self._judge() if self._accounts else _Verdict("unknown")

    @property
    def must_change(self) -> bool:
        """Whether `init` has to recreate the triggers as the current user."""
        is_other = any(account != self._user for account in self._accounts)
        return self._verdict.kind == "fails" or (self._verdict.kind == "unknown" and is_other)

    def findings(self) -> Iterator[Finding]:
        """Report triggers that cannot run, or of which that cannot be shown."""
        if not self._accounts or self._verdict.kind == "works":
            return
        whose = f"the triggers on {self._table.table} run as {' and '.join(self._accounts)}"
        if self._verdict.kind == "fails":
            yield Finding(
                "error",
                f"{whose}, so they fail the application's INSERTs: {self._verdict.reason}",
                "run `bridge init` as a user that will stay; it recreates them",
                stops_relay=False,
            )
        else:
            yield warning(
                f"{whose}; whether that account can run them is unknown, because the procedure "
                "bridge_probe is missing, outdated or not granted to this user",
                "run `bridge init` with --relay-role, as a user with CREATE ROUTINE",
            )

    def require_capable_user(self) -> None:
        """Raise `SetupError` if triggers that the current user creates would fail writes."""
        for statement in self._table_uses():
            if reason := self._session.refusal(statement, _LACKS_PRIVILEGE):
                raise SetupError(
                    f"triggers that run as {self._user} would fail the application's INSERTs: "
                    f"{reason}",
                    "grant it that privilege, or run `bridge init` as another user",
                    code="database-privilege",
                )

    def probe_steps(self, relay_role: str | None, *, recreated: bool) -> list[MysqlStep]:
        """Return the steps that create and grant the probe. Without it `check` only warns.

        Args:
            recreated: the triggers are created by the current user first.
        """
        if not self._table.triggers:
            return []
        texts = []
        is_ours = recreated or self._accounts == [self._user]
        if is_ours and self._probe != [(self._user, self._label)]:
            create = _sql("create_probe", label=literal(self._label), body=self._body)
            texts = [_sql("drop_probe"), create]
        if relay_role is not None:
            texts.append(_sql("grant_probe", account=quoted_account(relay_role)))
        return [MysqlStep(text, may_fail=True) for text in texts]

    def _judge(self) -> _Verdict:
        session = self._session
        if self._probe == [(account, self._label) for account in self._accounts]:
            with suppress(SetupError):  # this user may not call it, or a table is missing
                reason = session.refusal(_sql("call_probe"), _NO_SUCH_ACCOUNT | _LACKS_PRIVILEGE)
                return _Verdict("fails", reason) if reason else _Verdict("works")
        with suppress(SetupError):  # this user may not read other accounts
            for account in self._accounts:
                if session.refusal(_sql("exists", definer=quoted_account(account)), {1141}):
                    return _Verdict("fails", f"account {account} does not exist")
        return _Verdict("unknown")

    def _table_uses(self) -> list[str]:
        """Return statements that need the triggers' privileges on tables, and change nothing."""
        table = self._table
        written = [
            OUTBOX,
            *[TAGS_TABLE] * bool(table.layout.tag_table),
            *[KEYS_TABLE] * table.has_keys,
        ]
        return [
            *(_sql("may_select", table=quoted(name)) for name in table.triggers.values()),
            *(_sql("may_insert", table=name) for name in written),
            *([] if table.has_keys else [_sql("may_update")]),
        ]


def _sql(name: str, **values: str) -> str:
    return load("definer", name).format(**values)
