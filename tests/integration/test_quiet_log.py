"""An idle journal on a server whose binary log advances and is purged."""

import re
import uuid
from pathlib import Path

import pytest

from bridge.core.model.gtids import GtidState
from tests.hostile.mysql import MYSQL_BRIDGE_BINLOG
from tests.hostile.plans import ALL_EVENTS
from tests.integration.stage import Stage, rows
from tests.services import KafkaBroker, MysqlServer
from tests.services.mysql import connect_mysql
from tests.waiting import wait_until

_LIMIT_S = 120.0


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_an_idle_relay_does_not_need_the_log_of_other_tables(
    tmp_path: Path, logging_mysql: MysqlServer, logged_url: str, kafka: KafkaBroker
) -> None:
    app, target = f"app-{uuid.uuid4().hex[:10]}", MYSQL_BRIDGE_BINLOG
    stage = Stage(tmp_path, logged_url, kafka.bootstrap_servers, app, target=target)
    with connect_mysql(logged_url) as connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE busy (id INT AUTO_INCREMENT PRIMARY KEY)")
        first, second = rows("p", 1, tags=[ALL_EVENTS]), rows("p", 1, start=2, tags=[ALL_EVENTS])
        with target.writer(logged_url) as writer_url:
            target.grant(logged_url, writer_url)
            writer = target.connect(writer_url)
            with stage.relay():
                target.append(writer, first)
                stage.wait_for(first, _LIMIT_S)
                for _ in range(50):
                    cursor.execute("INSERT INTO busy VALUES ()")
                there = GtidState.parse(logging_mysql.logged())
                wait_until(lambda: _taken(stage).covers(there), _LIMIT_S, "its cursor")
            logging_mysql.purge_log()
            target.append(writer, second)
            writer.close()
            stage.bridge.run("relay", "--until-caught-up")
    stage.wait_for([*first, *second])


def _taken(stage: Stage) -> GtidState:
    """Return the cursor's GTID position."""
    found = re.search(r"after transaction ([\da-f:,-]+)", stage.bridge.call("cursors", "show"))
    return GtidState.parse(found[1] if found else "")
