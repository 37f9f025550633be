"""A shadow run pairs within a window, so its memory does not grow with its duration."""

import gc
import json
import sys

import pytest

from bridge.adopt.shadow import comparison
from bridge.config import Config
from tests.adopt.learning.fakes import PARTITIONS, Sent, log_records, uid
from tests.adopt.test_guesses import table


def _comparison(**settings):
    columns = {"id": "id", "persistence_id": "key", "payload": "payload", "tags": "orders"}
    journal = {"url": "postgresql://shop@127.0.0.1/shop", "layout": "custom", "table": "outbox"}
    journal |= {"columns": columns, "topics": {"name": "{tag}"}}
    kafka = {"bootstrap_servers": "127.0.0.1:9092"}
    settings |= {"app": "shop", "kafka": kafka, "journals": {"o": journal}}
    config = Config.model_validate(settings)
    facts = table("outbox", "id:serial key payload:json")
    return comparison.ShadowComparison(config, "o", facts, {"orders": PARTITIONS})


def test_a_row_that_arrives_long_after_its_record_is_not_lost():
    shadow, values = _comparison(), ['{"n": 1}', '{"n": 2}']
    for records in ([Sent("orders", "k", values[0])], [], []):
        shadow.add_records(log_records(records))
    shadow.add_rows([{"id": value, "key": "k", "payload": value} for value in values])
    shadow.add_records(log_records([Sent("orders", "k", values[1])]))
    assert shadow.finish().counts == "2 new rows and 2 records: 2 agree"


@pytest.mark.parametrize("value", [None, "{}", '{"status": "paid"}'])
def test_the_record_of_an_earlier_row_takes_no_row_of_another_key(value):
    shadow = _comparison(topics={"compacted": ["orders"]})
    shadow.add_rows([{"id": "1", "key": "a", "payload": value}])
    for keys in (["earlier"], [], ["a"]):
        records = log_records(Sent("orders", key, value) for key in keys)
        shadow.add_records(record._replace(value=value and record.value) for record in records)
    assert (
        shadow.finish().counts
        == "1 new row and 2 records: 1 agrees, 1 record is of an older row or another producer"
    )


def test_a_distinctive_value_under_another_key_is_a_difference():
    shadow, value = _comparison(), json.dumps({"order": uid(1)})
    shadow.add_rows([{"id": "1", "key": "a", "payload": value}])
    shadow.add_records(log_records([Sent("orders", "order:a", value)]))
    assert shadow.finish().differing == {"the key": 1}


def test_neither_lost_rows_nor_stray_records_nor_differences_pile_up(monkeypatch):
    monkeypatch.setattr(comparison, "_MAX_WAITING", 50)
    monkeypatch.setattr(comparison, "_KEPT_RECORD_BYTES", 50_000)
    shadow = _comparison()

    def blocks_after(rounds):
        for number in rounds:
            values = [json.dumps({"n": 10 * number + n}) for n in range(4)]
            shadow.add_rows([{"id": value, "key": "k", "payload": value} for value in values[:3]])
            agreeing, stray = Sent("orders", "k", values[1]), Sent("orders", "x", values[3])
            differing = Sent("orders", "k", values[2], {f"header-{number}": "1"})
            shadow.add_records(log_records([agreeing, differing, stray]))
        gc.collect()
        return sys.getallocatedblocks()

    # The caches of the header names' forms have filled by then.
    before = blocks_after(range(1_200))
    assert blocks_after(range(1_200, 2_200)) - before < 500
    report = shadow.finish()
    counts = report.reproduced, report.differing.total(), report.lost, report.without_row
    assert counts == (2_200,) * 4
