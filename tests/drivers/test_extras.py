"""A driver that is not installed is named with its extra."""

import subprocess
import sys

import pytest

from bridge.errors import SetupError
from tests.drivers.probes import counter, init, store, verify


@pytest.mark.parametrize(
    ("url", "module", "extra", "probes"),
    [
        ("postgres://db.test/shop", "psycopg", "postgres", [init, verify, counter, store]),
        ("generic+postgresql://db.test/shop", "psycopg", "postgres", [init, verify]),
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


def test_no_command_imports_a_driver_before_it_is_checked():
    program = """
import importlib, pkgutil, sys
drivers = ["psycopg", "pymysql", "cassandra", "pymongo", "boto3", "botocore"]
sys.modules.update(dict.fromkeys(drivers))
for package in ("cli", "ops", "relay", "projections", "demo"):
    path = importlib.import_module(f"bridge.{package}").__path__
    for module in pkgutil.walk_packages(path, f"bridge.{package}."):
        importlib.import_module(module.name)
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert done.returncode == 0, done.stderr.decode()
