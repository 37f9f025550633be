"""URLs with several hosts, encoded logins and options."""

import pytest

from bridge.drivers.url_parts import UrlParts
from bridge.drivers.urls import sqlalchemy_url
from bridge.errors import ConfigError


def test_all_parts():
    parts = UrlParts("cassandra://u%40x:a,b%2F@Db-1,[::1],[::2]:9043/shop/?dc=&ssl=a&ssl=b")
    assert (parts.user, parts.password) == ("u@x", "a,b/")
    assert (parts.hosts, parts.ports) == (["Db-1", "::1", "::2"], [None, None, 9043])
    assert (parts.name, parts.options) == ("shop", {"dc": "", "ssl": "b"})
    assert not parts.has_stray_delimiter


@pytest.mark.parametrize("login", ["u:p@ss", "u:p#ss", "u:p?ss", "u:1/ss"])
def test_a_password_that_is_not_encoded_is_noticed(login):
    assert UrlParts(f"mysql://{login}@db/shop").has_stray_delimiter


def test_sqlalchemy_gets_several_hosts_as_options():
    url = sqlalchemy_url("postgres://u:a,b#c@a:1,[::1]:2,c/shop?sslmode=require", "it")
    assert (url.drivername, url.password, url.database) == ("postgresql+psycopg", "a,b#c", "shop")
    assert url.query == {"host": "a,::1,c", "port": "1,2,5432", "sslmode": "require"}


@pytest.mark.parametrize("url", ["postgres://u:s3cr3t@a:x,b/shop", "postgres:s3cr3t"])
def test_an_error_does_not_quote_the_url(url):
    with pytest.raises(ConfigError, match="cannot be understood") as raised:
        sqlalchemy_url(url, "it")
    assert "s3cr3t" not in str(raised.value)
    assert raised.value.__suppress_context__
