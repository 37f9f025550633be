"""Prove by GTIDs that a new primary has every transaction that the relay has published.

The cursor holds the GTIDs that the former primary had committed. A failover may promote a replica
that lacks some of them, and the topics would then have events that the database has lost
(decision 106).
"""

from bridge.core.model.gtids import Gtid, GtidState
from bridge.errors import shortened
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load

__all__ = ["executed_gtids", "keeps_commit_order", "missing_gtids"]


def executed_gtids(session: MysqlSession) -> str | None:
    """Return the GTIDs committed so far; None if they do not imply the same rows on a replica."""
    gtids = session.value(load("state", "gtids_mariadb" if session.is_mariadb else "gtids_mysql"))
    return str(gtids).replace("\n", "") if gtids else None


def missing_gtids(session: MysqlSession, needed: str) -> str | None:
    """Return which of the GTIDs `needed` the server lacks; None if it has them all."""
    if session.is_mariadb == (":" in needed):
        return "the cursor has the GTIDs of another product"
    if session.is_mariadb:
        lacking = _lacking_on_mariadb(session, GtidState.parse(needed))
    else:
        lacking = str(session.value(load("state", "lacking_mysql"), {"needed": needed}))
    return f"the server lacks the transactions {shortened(lacking)}" if lacking else None


def keeps_commit_order(session: MysqlSession) -> bool:
    """Return whether the server, as a replica, logs transactions in its primary's order."""
    settings: dict[str, str] = dict(session.rows(load("state", "replica_settings")))
    if session.is_mariadb:  # parallel threads reorder only the transactions of different domains
        domains = GtidState.parse(settings["gtid_binlog_pos"]).last
        return settings["slave_parallel_threads"] == "0" or len(domains) <= 1
    workers = settings.get("replica_parallel_workers", settings.get("slave_parallel_workers"))
    order = settings.get(
        "replica_preserve_commit_order", settings.get("slave_preserve_commit_order")
    )
    return workers in {"0", "1"} or order == "ON"


def _lacking_on_mariadb(session: MysqlSession, needed: GtidState) -> str:
    """Compare by originating server: a new primary reuses the numbers of lost transactions."""
    [states] = session.rows(load("state", "known_mariadb"))
    known = GtidState.parse(",".join(states)).last

    def is_known(gtid: Gtid) -> bool:
        of_same_origin = (last for last in known if last[:2] == gtid[:2])  # domain and server
        return any(last.number >= gtid.number for last in of_same_origin)

    lacking = (gtid for gtid in needed.last if not is_known(gtid))
    return ", ".join(f"up to {gtid}" for gtid in lacking)
