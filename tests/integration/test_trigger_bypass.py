"""Outbox rows without sequence numbers that got past an intact trigger are counted."""

import pytest

from tests.integration.poller import DATABASES, PolledOutbox, url_of

_ROW = "(id, topic, message_key, body) VALUES (1000, '{}', 'bypassed', '{{\"n\": 0}}')"


def _partition(outbox):
    if outbox.is_postgres:
        return
    ranges = "PARTITION low VALUES LESS THAN (1000), PARTITION high VALUES LESS THAN MAXVALUE"
    outbox.sql(
        "CREATE TABLE other LIKE outbox", f"ALTER TABLE outbox PARTITION BY RANGE (id) ({ranges})"
    )


def _bypass_the_trigger(outbox):
    row = _ROW.format(outbox.topic)
    if outbox.is_postgres:
        outbox.sql("CREATE TABLE other () INHERITS (outbox)", f"INSERT INTO other {row}")
    else:
        exchange = "ALTER TABLE outbox EXCHANGE PARTITION high WITH TABLE other"
        outbox.sql("SET autocommit = 1", f"INSERT INTO other {row}", exchange)


def _bypassed(outbox):
    [status] = outbox.bridge.end_of_call("status", "--json").json["journals"]
    assert (status["problems"], status["bypassed"]["rows"]) == ([], 0)
    return status["unmatched_rows"]


@pytest.mark.parametrize("start", ["beginning", "now"])
@pytest.mark.parametrize("database", DATABASES)
@pytest.mark.sampled
@pytest.mark.slow_cases("postgresql-beginning")
def test_the_row_is_counted_until_the_hint_publishes_it(
    request, tmp_path, kafka, app, database, start
):
    outbox = PolledOutbox(tmp_path, url_of(request, database), kafka.bootstrap_servers, app)
    _partition(outbox)
    outbox.add("older")
    outbox.configure_for(log=False, start=start)
    outbox.bridge.call("init")
    outbox.add("copied", "sent")
    outbox.drain()
    outbox.sql("UPDATE outbox SET body = '', sent_at = created_at WHERE message_key = 'sent'")
    outbox.sql("UPDATE outbox SET topic = topic")
    assert _bypassed(outbox) == 0
    _bypass_the_trigger(outbox)
    assert _bypassed(outbox) == 1
    checked = outbox.bridge.end_of_call("check", "--connect")
    assert (checked.code, "1 row bypassed the trigger" in checked.out) == (0, True)
    assert "1 row bypassed the trigger" in outbox.bridge.call("cursors", "reanchor", "--dry-run")
    insert = f"INSERT INTO outbox {_ROW.format(outbox.topic)}"
    outbox.sql("DELETE FROM outbox WHERE id = 1000", insert)
    outbox.drain()
    assert (_bypassed(outbox), outbox.values()["bypassed"]) == (0, [0])
