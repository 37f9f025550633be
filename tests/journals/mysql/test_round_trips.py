"""What a read under `gaps` asks of the server."""

from contextlib import closing
from unittest.mock import patch

import pytest

from bridge.config import load_config
from bridge.journals.mysql.db.durability import log_positions
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.registry import open_installer, open_journal
from tests.integration.outbox_stage import OutboxStage


@pytest.mark.parametrize("flush", [1, 2])
def test_a_page_is_durable_and_takes_five_statements(tmp_path, mysql_database, monkeypatch, flush):
    settings = {} if flush == 1 else {"innodb-flush-log-at-trx-commit": "2"}
    url = mysql_database("mariadb", **settings)
    monkeypatch.setattr("bridge.journals.gaps.journal.RECHECK_PERIOD_MS", float("inf"))
    stage = OutboxStage(tmp_path, url, "kafka.invalid", "shop")
    stage.create_outbox()
    stage.configure(ordering="gaps", install="outbox", start="now")
    config = load_config(stage.bridge.config, {})
    open_installer(config, "orders").install(None)
    journal = open_journal(config, "orders", config.relay.page_limits)
    counting = patch.object(
        MysqlSession, "_executed", autospec=True, side_effect=MysqlSession._executed
    )
    with closing(journal), connect(url, "testing") as other:
        position = journal.attach(None).position
        for key in "ab":
            stage.write(key, 1)
            written = log_positions(other)
            with counting as executed:
                page = journal.read(position, settle=False)
            position = page.end
        assert (len(page.rows), executed.call_count == 5) == (1, flush == 1)  # else it polls
        assert log_positions(other)[1] >= written[0]
