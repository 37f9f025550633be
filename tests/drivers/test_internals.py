"""A release of PyMySQL without the private names that bridge uses is refused."""

import pymysql
import pytest

from bridge.drivers.mysql import require_internals
from bridge.errors import ConfigError


class _Connection(pymysql.Connection):
    def _defined_only_by_bridge(self):
        pass


def test_the_installed_release_has_them_all():
    connection = _Connection(defer_connect=True, ssl_disabled=True)
    require_internals(connection, "_read_timeout", "_create_ssl_ctx", "_read_bytes", "_sock")
    assert not connection._closed


@pytest.mark.parametrize("name", ["_renamed", "_defined_only_by_bridge"])
def test_a_missing_name_is_an_error(name):
    with pytest.raises(ConfigError, match=name):
        require_internals(_Connection(defer_connect=True, ssl_disabled=True), "_sock", name)
