"""Every command through PgBouncer, in the pool that the application uses."""

from pathlib import Path

import pytest

from tests.journals.sql_writing import ACTOR_TS_TABLE
from tests.ops.shop import Shop
from tests.services import KafkaBroker
from tests.services.pgbouncer import session_states

_COMMANDS = (
    ("check", "--connect"),
    ("status",),
    ("verify",),
    ("cursors", "show"),
    ("dlq", "list"),
)
_OWN_ROW = (
    "INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, tags,"
    " timestamp_ms) VALUES ('p', {}, 'happened', '1', '{{red}}', 1)"
)
_FOREIGN_ROW = "INSERT INTO events VALUES ('p', {}, '1', 'red', 1)"


@pytest.fixture
def shop(
    tmp_path: Path,
    app: str,
    pooled_url: str,
    kafka: KafkaBroker,
    capsys: pytest.CaptureFixture[str],
) -> Shop:
    return Shop(tmp_path, app, pooled_url, kafka.bootstrap_servers, capsys)


@pytest.mark.parametrize(
    "journal",
    [
        {"layout": "actor-ts"},
        pytest.param({"layout": "actor-ts", "install": "columns"}, marks=pytest.mark.slow),
        pytest.param({}, marks=pytest.mark.slow),
        pytest.param({"ordering": "gaps"}, marks=pytest.mark.slow),
        pytest.param({"ordering": "counter"}, marks=pytest.mark.slow),
    ],
    ids=str,
)
def test_no_command_leaves_anything_in_a_session(shop: Shop, journal: dict[str, str]) -> None:
    before = session_states(shop.url)

    def run(*command: str) -> None:
        ended = shop.bridge(*command)
        assert ended.code == 0, str(ended)
        assert session_states(shop.url) == before, command

    shop.configure(journal)
    shop.execute(ACTOR_TS_TABLE)
    run("init")
    if journal.get("ordering") != "counter":  # only the writer may fill that one
        shop.execute((_FOREIGN_ROW if "layout" in journal else _OWN_ROW).format(1))
    shop.relay()
    for command in _COMMANDS:
        run(*command)
    run("uninstall", "--drop-events")
