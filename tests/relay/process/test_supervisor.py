"""The effect of a fatal error on a relay process."""

from types import SimpleNamespace

import pytest

from bridge.config import Config, load_config
from bridge.errors import BridgeError, ConfigError, OperatorError, UnavailableError
from bridge.relay.process.supervisor import RelaySupervisor
from bridge.relay.shard.runtime import ThreadRuntime


def _config(on_fatal="hold", servers="localhost:9092", app="shop"):
    return Config.model_validate(
        {
            "app": app,
            "kafka": {"bootstrap_servers": servers},
            "journals": {"orders": {"url": "sqlite:///journal.db", "layout": "bridge"}},
            "relay": {"on_fatal": on_fatal},
        }
    )


class _Scene(ThreadRuntime):
    """Instances that fail with the given errors, then one that ends; pauses take no time."""

    def __init__(self, *errors, on_fatal="hold", reload=_config):
        self.errors, self.pauses, self.created = list(errors), [], []
        self.supervisor = RelaySupervisor(_config(on_fatal), "orders", reload, self)

    def inbox(self):
        return SimpleNamespace(get=self.pauses.append, put=lambda _: None)

    def run(self):
        self.supervisor.run(self._create)

    def _create(self, config, owner):
        self.created.append((config, owner))
        return SimpleNamespace(run=self._relay, stop=lambda: None)

    def _relay(self):
        if self.errors:
            error = self.errors.pop(0)
            raise error() if callable(error) else error


def test_an_outage_is_retried_soon_and_an_operators_error_at_the_interval():
    scene = _Scene(UnavailableError("down"), OperatorError("broken"))
    scene.run()
    assert scene.pauses == [500, 60_000]
    assert len({owner for _, owner in scene.created}) == 3
    assert scene.supervisor.held.what == "broken"
    assert scene.supervisor.held.__traceback__ is None, "it would keep the failed clients alive"


@pytest.mark.parametrize(
    ("on_fatal", "error"),
    [
        ("exit", OperatorError("broken")),
        ("exit", UnavailableError("down")),
        ("hold", UnavailableError("a thread hangs", code="shard-stalled")),
        ("hold", BridgeError("internal")),
        ("hold", KeyError("a bug")),
    ],
)
def test_errors_that_end_the_process(on_fatal, error):
    scene = _Scene(error, on_fatal=on_fatal)
    with pytest.raises(type(error)):
        scene.run()
    assert scene.pauses == []


def test_a_retry_takes_new_kafka_settings_and_nothing_else():
    reloads = iter([None, _config(servers="other:9092", app="other")])

    def reload():
        if (config := next(reloads)) is None:
            raise ConfigError("the secret's file is being replaced")
        return config

    scene = _Scene(OperatorError("broken"), reload=reload)
    scene.run()
    config, _ = scene.created[-1]
    assert (config.app, config.kafka.bootstrap_servers) == ("shop", "other:9092")


def test_a_url_file_that_is_being_rewritten_delays_no_retry(tmp_path):
    def reload():
        variables = {
            "BRIDGE_APP": "shop",
            "BRIDGE_KAFKA__BOOTSTRAP_SERVERS": "kafka:9092",
            "BRIDGE_JOURNALS__ORDERS__LAYOUT": "bridge",
            "BRIDGE_JOURNALS__ORDERS__URL_FILE": str(tmp_path / "gone"),
        }
        return load_config(None, variables)

    scene = _Scene(UnavailableError("down"), reload=reload)
    scene.run()
    assert (len(scene.created), scene.pauses) == (2, [500])


def test_a_stop_ends_the_hold_without_an_error():
    def stop_and_fail():
        scene.supervisor.stop()
        return OperatorError("broken")

    scene = _Scene(stop_and_fail)
    scene.run()
    assert (len(scene.created), scene.pauses) == (1, [])
