"""`discover` and `check` beside a running poller, on real servers."""

import json
import re
import socket
import uuid

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from bridge.adopt.discover.run import discover_config
from bridge.adopt.learning.topic_survey import TopicSurvey
from tests.hostile.consumer import TopicReader
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import PolledOutbox, url_of
from tests.waiting import wait_until

_TABLE = (
    "CREATE TABLE outbox (id {serial} PRIMARY KEY, order_id varchar(40) NOT NULL, "
    "event_type varchar(40) NOT NULL, request_id varchar(40), payload json NOT NULL, "
    "created_at {time} NOT NULL DEFAULT CURRENT_TIMESTAMP(6), "
    "published boolean NOT NULL DEFAULT false)"
)
_INSERT = (
    "INSERT INTO outbox (order_id, event_type, request_id, payload) "
    "VALUES (:key, :kind, :request, :payload)"
)
_UNSENT = (
    "SELECT id, order_id, event_type, request_id, CAST(payload AS char(99)), created_at "
    "FROM outbox WHERE NOT published ORDER BY id"
)


class EnvelopeOutbox(OutboxStage):
    """Its poller wraps the payload, renames a column for a header, and uses librdkafka."""

    def __init__(self, folder, url, servers, app):
        super().__init__(folder, url, servers, app)
        kinds = ("bigserial", "timestamptz") if self.is_postgres else ("SERIAL", "datetime(6)")
        self.sql(_TABLE.format(serial=kinds[0], time=kinds[1]))
        self.topic = f"{app}-sales"
        self.reader = TopicReader(servers, self.topic)
        self.admin = AdminClient({"bootstrap.servers": servers})
        topic = NewTopic(self.topic, 5, config={"retention.ms": "-1"})
        self.admin.create_topics([topic])[self.topic].result(30)

    def add(self, numbers):
        for n in numbers:
            request = str(uuid.uuid4()) if n % 4 else None
            payload = json.dumps({"n": n, "ref": str(uuid.uuid4())})
            kind = ("Placed", "Paid")[n % 2]
            self.sql(_INSERT, key=f"o-{n % 12}", kind=kind, request=request, payload=payload)

    def unsent(self):
        """Return the key, the value and the headers that the poller would send for each row."""
        found = []
        for number, key, kind, request, payload, time in self.sql(_UNSENT):
            at = f"{time:%Y-%m-%dT%H:%M:%S.%f}"[:-3] + "Z"
            meta = {"id": number, "type": kind, "at": at, "source": "shop"}
            headers = {"X-Request-ID": request.encode()} if request else {}
            found.append((key.encode(), {"meta": meta, "data": json.loads(payload)}, headers))
        return found

    def poll(self):
        producer = Producer({"bootstrap.servers": self.servers})
        for key, value, headers in self.unsent():
            producer.produce(self.topic, json.dumps(value), key, headers=headers)
        assert producer.flush(30) == 0
        self.sql("UPDATE outbox SET published = true")

    def comparisons(self):
        checks = self.bridge.end_of_call("check", "--connect", "--json").json["checks"]
        found = [one for one in checks if re.search("reproduced|poller has sent", one["what"])]
        return [(one["level"], one["what"]) for one in found]


def discover(stage, *options, servers=None):
    arguments = (stage.url, "--bootstrap-servers", servers or stage.servers, "--app", stage.app)
    ended = stage.bridge.end_of_call("discover", *arguments, *options)
    assert ended.code == 0, ended
    stage.bridge.config.write_text(ended.out)
    return ended


@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_the_unedited_file_continues_a_pollers_topic(request, product, tmp_path, kafka, app):
    stage = EnvelopeOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    stage.add(range(30))
    stage.poll()
    stage.add(range(30, 33))
    proof = f"30 of 30 records of `{stage.topic}` reproduced"

    found = discover(stage)
    assert (proof in found.err, "UNSURE" in found.out) == (True, False), found
    groups = stage.admin.list_consumer_groups().result(30).valid
    assert "bridge-unused" not in [group.group_id for group in groups]
    assert stage.comparisons() == [("ok", proof)]

    stage.bridge.config.write_text(found.out.replace("constant: shop", "constant: store"))
    [(level, what)] = stage.comparisons()
    assert level == "error"
    assert 'the member meta.source is "shop", and bridge would send "store"' in what

    stage.bridge.config.write_text(found.out.replace("sent: published", "sent: false"))
    again = "the relay would publish at least 30 rows again that the poller has sent"
    assert stage.comparisons() == [("ok", proof), ("warning", again)]

    stage.bridge.config.write_text(found.out)
    stage.bridge.call("init")
    stage.add(range(33, 36))
    wanted = stage.unsent()
    stage.drain()
    records = stage.records()
    assert len({(one.key, one.partition) for one in records}) == 12
    records.sort(key=lambda one: json.loads(one.value)["meta"]["id"])
    assert [
        (one.key, json.loads(one.value), {k: v for k, v in one.headers if k == "X-Request-ID"})
        for one in records[30:]
    ] == wanted
    assert stage.comparisons() == []


@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_a_rare_event_type_beyond_the_newest_rows_keeps_its_topic(
    request, product, tmp_path, kafka, app
):
    stage = EnvelopeOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    refunds, payload = f"{app}-refunds", json.dumps({"ref": str(uuid.uuid4())})
    stage.admin.create_topics([NewTopic(refunds, 1)])[refunds].result(30)
    stage.sql(_INSERT, key="o-1", kind="Refunded", request=None, payload=payload)
    [(key, value, _)] = stage.unsent()
    producer = Producer({"bootstrap.servers": stage.servers})
    producer.produce(refunds, json.dumps(value), key)
    assert producer.flush(30) == 0
    stage.sql("UPDATE outbox SET published = true")
    rows = (f"""('o-{n % 12}', 'Paid', '{{"ref": "{uuid.uuid4()}"}}')""" for n in range(2_100))
    stage.sql(f"INSERT INTO outbox (order_id, event_type, payload) VALUES {', '.join(rows)}")
    stage.poll()
    assert f"map: {{Paid: {stage.topic}, Refunded: {refunds}}}" in discover(stage).out


@pytest.mark.parametrize("fault", ["deleted", "trimmed"])
def test_a_topic_that_changes_during_the_search_hides_no_other(
    database_url, tmp_path, kafka, app, monkeypatch, fault
):
    stage = EnvelopeOutbox(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.add(range(30))
    stage.poll()
    other = f"{app}-another-team"
    stage.admin.create_topics([NewTopic(other, 1)])[other].result(30)
    producer = Producer({"bootstrap.servers": stage.servers})
    producer.produce(other, "{}")
    assert producer.flush(30) == 0
    list_offsets = TopicSurvey._offset_ranges

    def list_offsets_before_the_fault(survey, names):
        ranges = list_offsets(survey, names)
        if other in names and fault == "deleted":
            stage.admin.delete_topics([other])[other].result(30)
            wait_until(lambda: other not in stage.admin.list_topics(timeout=30).topics, 30, "gone")
        elif other in names:
            [trimming] = stage.admin.delete_records([TopicPartition(other, 0, 1)]).values()
            trimming.result(30)
        return ranges

    monkeypatch.setattr(TopicSurvey, "_offset_ranges", list_offsets_before_the_fault)
    monkeypatch.setattr(TopicSurvey, "readable", lambda _, names: [n for n in names if app in n])
    found = discover_config(stage.url, stage.servers, app=app, table=None, helm=False, environ={})
    notes = "\n".join(found.notes)
    assert f"30 of 30 records of `{stage.topic}` reproduced" in notes
    assert f"The search could not read {other}." in notes


class _DeletingOutbox(PolledOutbox):
    def poll(self, producer):
        super().poll(producer)
        self.sql("DELETE FROM outbox WHERE sent_at IS NOT NULL")


def test_a_poller_that_deletes_its_rows_is_watched(database_url, tmp_path, kafka, app):
    outbox = _DeletingOutbox(tmp_path, database_url, kafka.bootstrap_servers, app)
    assert "add `--watch 60`" in discover(outbox).err
    admin = AdminClient({"bootstrap.servers": outbox.servers})
    admin.create_topics([NewTopic(outbox.topic, 4)])[outbox.topic].result(30)
    outbox.add("first")
    with outbox.writing(), outbox.polling():
        found = discover(outbox, "--watch", "2")
    assert f"records of `{outbox.topic}` reproduced" in found.err
    assert "difference" not in found.err
    assert "sent: false # proved: the poller deletes" in found.out
    assert "cut-over" not in found.err


def test_the_remedy_for_headers_in_arrays_keeps_them(database_url, tmp_path, kafka, app):
    outbox = PolledOutbox(tmp_path, database_url, kafka.bootstrap_servers, app)
    outbox.sql('ALTER TABLE outbox ADD "Header Keys" text[], ADD header_values text[]')
    insert = (
        'INSERT INTO outbox (topic, message_key, body, "Header Keys", header_values) '
        "VALUES (:topic, :key, :body, :names, :values)"
    )

    def add(key, names, values):
        body = json.dumps({"ref": str(uuid.uuid4())})
        outbox.sql(insert, topic=outbox.topic, key=key, body=body, names=names, values=values)
        return body

    producer = outbox.producer()
    for n in range(30):
        headers = {f"h{n % 3}": f'say "{uuid.uuid4()}"', "app": "shop"}
        body = add(f"k{n % 5}", list(headers), list(headers.values()))
        producer.produce(outbox.topic, body, f"k{n % 5}", headers=headers)
    admin = AdminClient({"bootstrap.servers": outbox.servers})
    admin.create_topics([NewTopic(outbox.topic, 4)])[outbox.topic].result(30)
    assert producer.flush(30) == 0
    outbox.sql("UPDATE outbox SET sent_at = now()")
    add("k0", ["waiting"], ["1"])

    arguments = (outbox.url, "--bootstrap-servers", outbox.servers, "--app", app)
    refused = outbox.bridge.end_of_call("discover", *arguments)
    assert refused.code == 3
    outbox.sql(re.search("Run `(ALTER TABLE .*?)`, and then", refused.err)[1])
    assert f"30 of 30 records of `{outbox.topic}` reproduced" in discover(outbox).err

    outbox.bridge.call("init")
    add("k0", ["new", "without a value"], ["2"])
    outbox.drain()
    waiting, new = [dict(one.headers) for one in outbox.records() if one.key == b"k0"][-2:]
    assert (waiting["waiting"], new["new"]) == (b"1", b"2")


def test_without_brokers_the_table_alone_decides(database_url, tmp_path, app):
    outbox = PolledOutbox(tmp_path, database_url, "unused", app)
    outbox.add("k")
    with socket.socket() as unused:  # bound, so that nothing else can listen there
        unused.bind(("127.0.0.1", 0))
        found = discover(outbox, servers=f"127.0.0.1:{unused.getsockname()[1]}")
    assert "None was read: Kafka" in found.err
    assert "tags_column: topic" in found.out
