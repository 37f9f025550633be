"""Run `bridge replay`, and read what it has sent."""

from ruamel.yaml import YAML

from bridge.admin.context import JournalContext
from bridge.config import load_config
from bridge.reconcile.topics import read_messages
from tests.hostile.relays import Bridge


def context_of(shop):
    return JournalContext(load_config(shop.config, {}), "orders")


def bridge_of(shop):
    return Bridge(shop.config, shop.folder / "replay.log")


def extend_config(shop, **sections):
    yaml = YAML(typ="safe")
    config = yaml.load(shop.config)
    for name, keys in sections.items():
        config[name] = config.get(name, {}) | keys
    yaml.dump(config, shop.config)


def replay(shop, *options, to="-again", code=0):
    """Run it as a process; `to` follows the app's name."""
    ended = bridge_of(shop).end_of_run("replay", "--to", shop.app + to, *options)
    assert ended.code == code, str(ended)
    return ended


def records(shop, suffix="-again"):
    """Return a topic's committed records by key, each key's in the topic's order."""
    context = context_of(shop)
    messages = read_messages(context.brokers.settings, context.whole_topics([shop.app + suffix]))
    found = [(m.key(), m.partition(), m.value(), m.timestamp(), m.headers()) for _, m in messages]
    return sorted(found, key=lambda record: record[0])


def ids(shop, suffix="-again"):
    return [dict(record[-1])["ce_id"].decode() for record in records(shop, suffix)]


def assert_equals_originals(shop, tag, count, suffix="-again"):
    marked = [
        (*rest, [*(h for h in headers if h[0] != "bridge_transaction"), ("bridge_replay", b"true")])
        for *rest, headers in records(shop, f".{tag}")
    ]
    assert len(marked) == count
    assert records(shop, suffix) == marked
