"""A journal of actor-ts in a non-SQL store, and a relay's configuration for it."""

from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge, write_config


class StoreStage:
    def __init__(self, journal, kafka, app, folder, shards=1, **keys):
        self.journal, self.app, self.servers = journal, app, kafka.bootstrap_servers
        path = folder / "bridge.yaml"
        watermark = {"eventual_consistency_delay_ms": 100}
        section = {"url": journal.url, "layout": "actor-ts", "watermark": watermark, **keys}
        more = {"relay": {"shards": shards}}
        write_config(
            path, app=app, bootstrap_servers=self.servers, journal=section, partitions=2, more=more
        )
        self.bridge = Bridge(path, folder / "relay.log")

    def write(self, pid, first, last):
        self.journal.commit(*((pid, number) for number in range(first, last + 1)))

    def drain(self):
        ended = self.bridge.end_of_run("relay", "--until-caught-up", timeout_s=120)
        assert ended.work_code == 0, ended
        return ended.err

    def status(self):
        return self.bridge.end_of_call("status", "--json").json["journals"][0]

    def published(self):
        records = TopicReader(self.servers, f"{self.app}.").read()
        return sorted((r.key.decode(), int(dict(r.headers)["ce_sequence"])) for r in records)
