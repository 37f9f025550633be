"""What `bridge init` says."""

import re

import pytest
from ruamel.yaml import YAML


def _objects(printed, verb):
    return sorted(re.findall(rf"(?m)^journal orders: {verb} (.+)", printed))


@pytest.mark.parametrize("ordering", ["snapshot", "wal"])
def test_it_names_each_object_that_it_has_created(bare_shop, ordering):
    bare_shop.configure({"ordering": ordering})
    first, second = (bare_shop.bridge("init").out for _ in range(2))
    removed = _objects(bare_shop.bridge("uninstall", "--drop-events").out, "removed")
    assert _objects(first, "created") == removed != []
    assert (_objects(second, "created"), "existed already" in second) == ([], True)


@pytest.mark.parametrize("other_journals", [(), ("billing",)])
def test_the_commands_that_it_names_next_work(bare_shop, other_journals):
    bare_shop.configure(topics={"name": "{app}.{journal}.{tag}"})
    yaml = YAML(typ="safe")
    config = yaml.load(bare_shop.config)
    for name in other_journals:
        url = f"sqlite:///{bare_shop.folder}/{name}.db"
        config["journals"][name] = {"url": url, "layout": "bridge"}
    yaml.dump(config, bare_shop.config)
    installed = bare_shop.bridge("init", "--journal", "orders")
    assert installed.code == 0, str(installed)
    last_line = installed.out.splitlines()[-1]
    check, relay = (command.split() for command in re.findall("`bridge (.*?)`", last_line))
    assert bare_shop.bridge(*check).code == 0
    assert bare_shop.bridge(*relay, "--until-caught-up").code == 0
