"""The procedure of docs/operations/erasure.md, with Kafka's own tools and a running relay."""

import shlex
from collections.abc import Callable
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from bridge.kafka.admin.log_ranges import read_offset_ranges
from bridge.kafka.factory import kafka_settings, kafka_topics
from bridge.reconcile.topics import read_messages
from tests.docs.pages import code_blocks
from tests.hostile.relays import Bridge, Relay
from tests.ops.projection.site import TARGET, Site, keys
from tests.ops.shop import Shop
from tests.services.kafka import KafkaFactory
from tests.services.kafka_tools import run_kafka_tools
from tests.waiting import wait_until

_PAGE = (Path(__file__).parents[3] / "docs" / "operations" / "erasure.md").read_text("utf-8")
_PROMPT_DELETION = {"log.retention.check.interval.ms": "200", "log.initial.task.delay.ms": "0"}
_NAME = b'{"name": "Erika"}'
_LATER_MS = 1_700_007_200_000  # two hours after the other events


def _with_name(site: Site) -> set[str]:
    """Return all topics, also internal ones, that hold the name."""
    settings, topics = kafka_settings(site.config), kafka_topics(site.config)
    found = topics.identities(name for name in topics.existing() if name.startswith("shop"))
    spans = read_offset_ranges(settings, {name: one.partitions for name, one in found.items()})
    records = read_messages(settings, spans)
    return {at[0] for at, one in records if "Erika" in str((one.value(), one.headers()))}


def _roll_segments(shop: Shop, topic: str) -> Callable[[], bool]:
    """Set `segment.ms`; return a check of whether the topic's first segment is on the disk."""
    admin = AdminClient({"bootstrap.servers": shop.bootstrap_servers})
    setting = ConfigEntry("segment.ms", "3600000", incremental_operation=AlterConfigOpType.SET)
    resource, broker = ConfigResource("topic", topic), ConfigResource("broker", "1")
    resource.add_incremental_config(setting)
    admin.incremental_alter_configs([resource])[resource].result(20)
    folder = admin.describe_configs([broker])[broker].result(20)["log.dirs"].value
    return Path(folder, f"{topic}-0", f"{0:020}.log").exists


@pytest.mark.timeout(600)
def test_nothing_is_left_of_a_name_and_verify_agrees(
    private_kafka: KafkaFactory,
    database_url: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    servers = private_kafka(settings=_PROMPT_DELETION).bootstrap_servers
    shop = Shop(tmp_path, "shop", database_url, servers, capsys)
    topics = {"partitions": 1, "all": "shop.all", "config": {"max.message.bytes": 3_000}}
    shop.configure(topics=topics)
    bridge = Bridge(shop.config, tmp_path / "relay.log")
    [redact], (*tools, commands, _for_trigger) = code_blocks(_PAGE, "sql"), code_blocks(_PAGE, "sh")

    def publish(*events: tuple[str, int], **row: object) -> None:
        site.write(*events, **row)  # type: ignore[arg-type]
        wait_until(
            lambda: shop.bridge("status", "--json").json["journals"][0]["lag"]["rows"] == 0, 60
        )

    with Site(shop, monkeypatch) as site:
        site.change(on_error="dead_letter")
        site.run("init")
        with Relay(bridge) as relay:
            publish(("customer-7", 1), ("customer-7", 2), payload=_NAME)
            publish(("customer-7", 3), ("stuck", 1), payload=bytes(4_000))
            publish(("customer-7", 4), payload=_NAME)
            publish(("other", 1))
            site.fails.add(("customer-7", 2))
            site.catch_up()
            site.fails.clear()
            assert _with_name(site) == {"shop.red", "shop.all", "shop--orders--dlq"}

            shop.execute(redact)
            site.run("dlq", "replay", "customer-7")
            assert site.run("verify", "--json", code=1).json["changed"] == 4
            is_on_disk = _roll_segments(shop, "shop.red")
            publish(("other", 2), at_ms=_LATER_MS)
            assert is_on_disk()
            run_kafka_tools("".join(tools), shop.folder, servers)
            for line in commands.replace("names:customer_names", TARGET).splitlines():
                site.run(*shlex.split(line)[1:])

            assert _with_name(site) == set()
            wait_until(lambda: not is_on_disk(), 60, "the broker has deleted the segment")
            assert [e.json() for e in site.applied if e.persistence_id == "customer-7"] == [
                {"name": "erased"}
            ] * 4
            assert site.run("projection", "dlq", "list", TARGET, "--json").json["waiting"] == []
            shop.execute("UPDATE bridge_events SET payload = '{}' WHERE persistence_id = 'stuck'")
            site.run("dlq", "replay", "stuck")
            assert relay.terminate() == 0
        site.write(("customer-7", 5))
        shop.relay()
        site.catch_up()
        assert keys(site.applied)[6:] == [("stuck", 1), ("customer-7", 5)]
        report = site.run("verify", "--json").json
        assert (report["expired"], report["changed"], report["missing"]) == (12, 0, 0)
