"""A driver that is not installed is named with its extra."""

import subprocess
import sys

import pytest
from sqlalchemy import make_url

from bridge.drivers.urls import journal_url
from bridge.errors import SetupError
from tests.drivers.probes import counter, init, store, verify


@pytest.mark.parametrize(
    ("url", "module", "extra", "probes"),
    [
        ("postgres://db.test/shop", "psycopg", "postgres", [init, verify, counter, store]),
        ("generic+postgresql://db.test/shop", "psycopg", "postgres", [init, verify]),
        ("mysql://db.test/shop", "pymysql", "mysql", [init, verify, counter]),
        ("generic+mariadb://db.test/shop", "pymysql", "mysql", [init, verify]),
        ("mysql+pymysql://db.test/shop", "pymysql", "mysql", [init, verify, counter]),
        ("cassandra://db.test/shop", "cassandra", "cassandra", [init, verify]),
        ("mongodb://db.test/shop", "pymongo", "mongodb", [init, verify]),
        ("dynamodb://eu-central-1/shop", "boto3", "dynamodb", [init, verify]),
        ("s3://bucket/shop", "boto3", "s3", [init, verify]),
    ],
)
@pytest.mark.usefixtures("dns")
def test_the_extra_is_named(url, module, extra, probes, monkeypatch):
    monkeypatch.setitem(sys.modules, module, None)
    for probe in probes:
        with pytest.raises(SetupError, match=rf"journal-bridge\[{extra}\]") as raised:
            probe(url)
        assert raised.value.code == "extra-missing"


@pytest.mark.parametrize("scheme", ["mysql+mysqldb", "mariadb+mysqldb", "generic+mysql+mysqldb"])
def test_a_url_that_names_mysqlclient_needs_it(scheme, monkeypatch):
    monkeypatch.setitem(sys.modules, "MySQLdb", None)
    for probe in (init, verify):
        with pytest.raises(SetupError, match="pip install mysqlclient") as raised:
            probe(f"{scheme}://db.test/shop")
        assert raised.value.code == "extra-missing"


@pytest.mark.parametrize(
    ("given", "scheme"),
    [("mysql+mysqldb", "mysql+mysqldb"), ("mysql+pymysql", "mysql"), ("mysql+asyncmy", "mysql")],
)
def test_the_journal_of_an_application_keeps_only_mysqlclient(given, scheme):
    assert journal_url(make_url(f"{given}://db.test/shop")) == f"{scheme}://db.test/shop"


def test_no_command_imports_a_driver_before_it_is_checked():
    program = """
import importlib, pkgutil, sys
drivers = ["psycopg", "pymysql", "cassandra", "pymongo", "boto3", "botocore"]
sys.modules.update(dict.fromkeys(drivers))
for package in ("cli", "ops", "adopt", "reconcile", "admin", "relay", "projections", "demo"):
    path = importlib.import_module(f"bridge.{package}").__path__
    for module in pkgutil.walk_packages(path, f"bridge.{package}."):
        importlib.import_module(module.name)
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert done.returncode == 0, done.stderr.decode()
