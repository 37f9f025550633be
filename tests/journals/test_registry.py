"""The registry is the only place that knows the backends, so a new one needs no other change."""

import sys
from dataclasses import replace
from importlib import import_module

import pytest

from bridge.config import Config, Journal, load_config
from bridge.config.backends import known
from bridge.config.backends.rules import no_schema, server_url_problem
from bridge.core.model.paging import PageLimits
from bridge.errors import ConfigError, SetupError
from bridge.journals import registry
from bridge.journals.ports.backend import Backend
from tests.doubles.journals import MemoryJournal
from tests.doubles.journals.database import MemoryDatabase


class ToyFactories:
    def __init__(self):
        self.database = MemoryDatabase()

    def reader(self, target, options):
        return MemoryJournal(
            app=target.app, name=target.name, database=self.database, limits=options.limits
        )

    def installer(self, target):
        return "installer", target.url

    def health(self, target, _heads):
        return "health", target.relay

    def outbox(self, _target):
        return None

    def verify_source(self, _target, options):
        return "verify source", options.max_payload_bytes


@pytest.fixture
def toy(monkeypatch):
    monkeypatch.setattr(known, "BACKENDS", list(known.BACKENDS))
    factories = ToyFactories()
    backend = Backend(
        name="toy",
        title="ToyDB",
        schemes=("toy",),
        example_url="toy://host/database",
        orderings=("snapshot",),
        url_rule=server_url_problem,
        rules=no_schema,
        factories=lambda _: factories,
    )
    registry.register(backend)
    return backend, factories.database


def _load(folder, keys="url: 'toy://host/shop', layout: bridge") -> Config:
    file = folder / "bridge.yaml"
    kafka = "kafka: {bootstrap_servers: 'kafka:9092'}"
    file.write_text(f"app: shop\n{kafka}\njournals:\n  orders: {{{keys}}}\n")
    return load_config(file, {})


def test_a_backend_from_outside_the_package_is_configured_and_read(toy, tmp_path):
    config = _load(tmp_path)
    journal = config.journals["orders"]
    assert (journal.database, journal.effective_ordering) == ("toy", "snapshot")
    transaction = toy[1].begin()
    transaction.append("order-1", 1, tags=("order",))
    transaction.commit()

    reader = registry.open_journal(config, "orders", PageLimits(10, 10_000))
    page = reader.read(reader.attach(None).position, settle=False)

    assert [(row.persistence_id, row.sequence_nr) for row in page.rows] == [("order-1", 1)]


@pytest.mark.usefixtures("toy")
def test_every_adapter_comes_from_the_registered_factories(tmp_path):
    config = _load(tmp_path)
    assert registry.open_installer(config, "orders") == ("installer", "toy://host/shop")
    assert registry.open_health(config, "orders") == ("health", ("shop", "orders"))
    assert registry.open_outbox(config, "orders") is None
    source = registry.open_verify_source(config, "orders", None, pytest.fail, contents=True)
    assert source == ("verify source", config.relay.max_payload_bytes)


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ("url: 'toy://host', layout: bridge", "names no database; expected toy://host/database"),
        ("url: 'toy://h/d', layout: marten", "marten is not read on ToyDB"),
        ("url: 'toy://h/d', layout: bridge, ordering: wal", "use auto or snapshot"),
        ("url: 'toy://h/d', layout: bridge, schema: s", "ToyDB has no schemas"),
        ("url: 'tyo://h/d', layout: bridge", "or toy://host/database"),
    ],
)
@pytest.mark.usefixtures("toy")
def test_its_rules_apply_to_the_configuration(tmp_path, keys, message):
    with pytest.raises(ConfigError, match=message):
        _load(tmp_path, keys)


def test_a_scheme_cannot_be_registered_twice(toy):
    with pytest.raises(ValueError, match="scheme sqlite"):
        registry.register(replace(toy[0], schemes=("other", "sqlite")))


def test_a_missing_driver_names_its_extra(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "boto3", None)
    config = _load(tmp_path, "url: 's3://shop/orders', layout: bridge")
    with pytest.raises(SetupError, match="extra `s3`"):
        registry.open_installer(config, "orders")


def _index_period_ms(url, **watermark):
    values = {"url": url, "layout": "bridge", "source": "shop", "watermark": watermark}
    journal = Journal.model_validate(values)
    factories = import_module(f"bridge.journals.{journal.database}.factory").FACTORIES
    return factories.settings(journal.watermark).index_period_ms


def test_a_billed_index_is_scanned_less_often_by_default():
    assert _index_period_ms("cassandra://host/shop") == 100
    assert _index_period_ms("s3://shop/orders") == 500
    assert _index_period_ms("s3://shop/orders", index_period_ms=0) == 0
