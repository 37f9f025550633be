"""Only a standby that shows a usable copy of the slot counts as safe."""

from dataclasses import replace

import pytest
from psycopg.conninfo import conninfo_to_dict

from bridge.errors import UnavailableError
from bridge.journals.postgres.wal.retention.standby_copies import (
    Copy,
    Follower,
    host_urls,
    verdicts,
)

_FOLLOWER = Follower("two", "two", is_connected=True, catalog_xmin=700, lacks_copy=False)
_SYNCED = Copy(
    "two", False, False, is_failover=True, is_synced=True, catalog_xmin=700, confirmed=50
)
_BY_PATRONI = replace(_SYNCED, is_failover=False, is_synced=False)


@pytest.mark.parametrize(
    ("copy", "follower", "state"),
    [
        (_SYNCED, _FOLLOWER, "safe"),
        (_BY_PATRONI, _FOLLOWER, "safe"),
        (replace(_BY_PATRONI, catalog_xmin=5), replace(_FOLLOWER, catalog_xmin=2**32 - 9), "safe"),
        (replace(_BY_PATRONI, catalog_xmin=699), _FOLLOWER, "unsafe"),
        (_BY_PATRONI, replace(_FOLLOWER, catalog_xmin=None), "unsafe"),
        (replace(_SYNCED, is_temporary=None), _FOLLOWER, "unsafe"),
        (replace(_SYNCED, is_temporary=True), _FOLLOWER, "unsafe"),
        (replace(_SYNCED, is_invalid=True), _FOLLOWER, "unsafe"),
        (replace(_SYNCED, is_synced=False), _FOLLOWER, "unsafe"),
        (replace(_SYNCED, confirmed=51), _FOLLOWER, "unsafe"),
        (_SYNCED, replace(_FOLLOWER, is_connected=False), "unknown"),
        (None, _FOLLOWER, "unknown"),
        (None, replace(_FOLLOWER, lacks_copy=True), "unsafe"),
    ],
)
def test_verdicts(copy, follower, state):
    found = verdicts([follower], {"b:5432": copy} if copy else {}, 50)
    assert [(one.name, one.state) for one in found] == [("two", state)]


def test_a_safe_standby_vouches_for_no_other():
    other = replace(_FOLLOWER, name="three", slot="three")
    copies = {"b:5432": _SYNCED, "c:5432": UnavailableError("down")}
    found = {one.name: one.state for one in verdicts([_FOLLOWER, other], copies, 50)}
    assert found == {"two": "safe", "three": "unknown", "c:5432": "unknown"}


@pytest.mark.parametrize(
    ("url", "hosts"),
    [
        ("postgresql://u:p@a/shop", []),
        ("postgresql://u:p@a:1,b:2/shop?target_session_attrs=read-write", ["a:1", "b:2"]),
        ("postgresql://u:p@a:1,b/shop", ["a:1", "b:5432"]),
        ("postgresql://u:p@a,b/shop", ["a:5432", "b:5432"]),
        ("postgresql://u:p@/shop?host=a,b&port=7", ["a:7", "b:7"]),
    ],
)
def test_each_host_gets_a_url_with_the_same_login(url, hosts):
    found = host_urls(url)
    assert list(found) == hosts
    for name, own in found.items():
        options = conninfo_to_dict(own)
        assert f"{options.pop('host')}:{options.pop('port', '') or 5432}" == name
        login = {"user": "u", "password": "p", "dbname": "shop"}
        assert options == login | {"target_session_attrs": "any"}
