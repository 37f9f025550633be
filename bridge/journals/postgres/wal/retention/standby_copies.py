"""Find out whether each standby has a copy of the journal's slot that survives its promotion.

The primary can prove only that a standby has none. So a switch-over counts as safe only if the
standby is among the hosts of the journal's URL, and shows the copy itself.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any
from urllib.parse import quote, urlencode

from psycopg import Connection
from psycopg.rows import class_row

from bridge.drivers.postgres import url_options
from bridge.errors import BridgeError
from bridge.journals.ports.health import StandbySlot, SwitchoverState
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.statements import load

__all__ = ["Copy", "Follower", "copies_on_hosts", "followers_of", "host_urls", "verdicts"]

_FILE = "standbys"
_RESPONSE_S = 5.0


@dataclass(frozen=True, slots=True)
class Follower:
    """A standby as the primary sees it.

    Attributes:
        slot: its physical slot, whose `catalog_xmin` it sets.
        lacks_copy: that value proves that it has no usable copy.
    """

    name: str
    slot: str | None
    is_connected: bool
    catalog_xmin: int | None
    lacks_copy: bool


@dataclass(frozen=True, slots=True)
class Copy:
    """A standby's row of `pg_replication_slots`; `is_temporary` is None if there is none.

    Attributes:
        primary_slot: the standby's physical slot on the primary.
    """

    primary_slot: str | None
    is_temporary: bool | None
    is_invalid: bool
    is_failover: bool
    is_synced: bool
    catalog_xmin: int | None
    confirmed: int | None


def followers_of(conn: Connection[Any], slot: str) -> list[Follower]:
    """Return the primary's physical standbys, including those that have only left a slot."""
    with conn.cursor(row_factory=class_row(Follower)) as cursor:
        return cursor.execute(load(_FILE)["followers"], [slot]).fetchall()


def host_urls(url: str) -> dict[str, str]:
    """Return a URL for each host of `url`, by host and port; none if it has only one."""
    options = url_options(url)
    hosts, addresses, ports = (
        str(options.get(key, "")).split(",") for key in ("host", "hostaddr", "port")
    )
    count = max(len(hosts), len(addresses))
    if len(ports) == 1:
        ports *= count
    found = {}
    for host, address, port in zip_longest(hosts, addresses, ports, fillvalue=""):
        own = {"host": host, "hostaddr": address, "port": port, "target_session_attrs": "any"}
        query = urlencode({key: value for key, value in own.items() if value}, quote_via=quote)
        if not port and "port" in options:
            query += "&port="  # replaces the list
        found[f"{host or address}:{port or 5432}"] = f"{url}{'&' if '?' in url else '?'}{query}"
    return found if count > 1 else {}


def copies_on_hosts(urls: Mapping[str, str], slot: str) -> dict[str, Copy | BridgeError]:
    """Query each host; leave out those that are not in recovery."""
    found: dict[str, Copy | BridgeError] = {}
    for host, url in urls.items():
        try:
            with (
                closing(connect(url, "bridge status", timeout_s=_RESPONSE_S)) as conn,
                database_errors("reading its replication slots"),
                conn.cursor(row_factory=class_row(Copy)) as cursor,
            ):
                if copy := cursor.execute(load(_FILE)["copy"], [slot]).fetchone():
                    found[host] = copy
        except BridgeError as e:
            found[host] = e.detached()
    return found


def verdicts(
    followers: Sequence[Follower], copies: Mapping[str, Copy | BridgeError], confirmed: int
) -> Iterator[StandbySlot]:
    """Yield the verdict on each standby.

    Args:
        followers: read before `copies`.
        confirmed: the slot's LSN on the primary, read after `copies`.
    """
    by_slot = {follower.slot: follower for follower in followers if follower.slot}
    queried = set()
    for host, copy in copies.items():
        if isinstance(copy, BridgeError):
            yield StandbySlot(host, "unknown", f"it cannot be queried ({copy.code})")
            continue
        follower = by_slot.get(copy.primary_slot or "")
        queried.add(follower)
        yield StandbySlot(follower.name if follower else host, *_of_copy(copy, follower, confirmed))
    for follower in followers:
        if follower not in queried:
            yield StandbySlot(follower.name, *_of_follower(follower))


def _of_copy(
    copy: Copy, follower: Follower | None, confirmed: int
) -> tuple[SwitchoverState, str | None]:
    if copy.is_temporary is None:
        return "unsafe", "it has no copy of the slot"
    if copy.is_invalid:
        return "unsafe", "its copy of the slot is invalidated"
    if copy.is_temporary or copy.confirmed is None:
        return "unsafe", "its copy of the slot is not usable yet"
    if copy.is_failover and not copy.is_synced:
        return "unsafe", "it still has the slot from its time as the primary, which prevents a copy"
    if copy.confirmed > confirmed:
        return "unsafe", "its copy is ahead of the slot"
    if follower is None or not follower.is_connected:
        return "unknown", "it does not stream from this primary through a physical slot"
    if not copy.is_synced and not _is_at_or_before(follower.catalog_xmin, copy.catalog_xmin):
        return "unsafe", "hot_standby_feedback does not protect its copy of the slot yet"
    return "safe", None


def _of_follower(follower: Follower) -> tuple[SwitchoverState, str]:
    if not follower.is_connected:
        return "unknown", "it is not connected"
    if follower.lacks_copy:
        return "unsafe", "its feedback shows no usable copy of the slot"
    return "unknown", "no host of the journal's url leads to it"


def _is_at_or_before(xid: int | None, other: int | None) -> bool:
    return xid is not None and other is not None and (other - xid) % 2**32 < 2**31
