"""A table is emptied between two relay runs, so its ids restart and pass the cursor."""

from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import create_engine, text

from bridge.writer import Event, append
from tests.ops.shop import Shop

_RESETS = {
    "postgresql": [
        "TRUNCATE bridge_events",
        "ALTER SEQUENCE bridge_events_ordering_seq RESTART",
    ],
    "mariadb": ["TRUNCATE bridge_events"],
    "mysql": ["TRUNCATE bridge_events"],
    "sqlite": ["DELETE FROM bridge_events", "DELETE FROM sqlite_sequence"],
}


def _expect_named(shop: Shop, words: str) -> None:
    for command in (["status"], ["check", "--connect"]):
        answer = shop.bridge(*command)
        assert (answer.code != 0, words in " ".join(answer.out.split())) == (True, True), str(
            answer
        )


@pytest.mark.parametrize(
    "database",
    [
        "postgresql",
        pytest.param("mariadb", marks=pytest.mark.slow),
        pytest.param("mysql", marks=pytest.mark.slow),
        pytest.param("sqlite", marks=pytest.mark.slow),
    ],
)
def test_events_below_the_cursor_are_not_lost(
    bare_shop: Shop, tmp_path: Path, database: str, request: pytest.FixtureRequest
) -> None:
    journal: dict[str, Any] = {"ordering": "auto"}
    if database == "postgresql":
        journal["ordering"] = "gaps"
        driver = bare_shop.url.replace("postgresql:", "postgresql+psycopg:")
    elif database in {"mariadb", "mysql"}:
        journal["url"] = request.getfixturevalue("mysql_database")(database)
        driver = journal["url"].replace("mysql:", "mysql+pymysql:").partition("?")[0]
    else:
        file = tmp_path / "journal.db"
        file.touch()
        journal["url"] = driver = f"sqlite:///{file}"
    engine = create_engine(driver)

    def write(entity: str, count: int) -> None:
        with engine.begin() as connection:
            events = [Event(type="Done", payload={"nr": nr}, tags=["red"]) for nr in range(count)]
            append(connection, entity, events, expected_sequence_nr=0)

    bare_shop.configure(journal=journal)
    assert bare_shop.bridge("init").code == 0
    write("p", 5)
    bare_shop.relay()
    bare_shop.relay()  # records the events that the first run published
    assert bare_shop.status()["problems"] == []
    with engine.begin() as connection:
        for statement in _RESETS[database]:
            connection.execute(text(statement))
    write("q", 3)
    _expect_named(bare_shop, "the cursor is after id 5")
    write("s", 6)
    _expect_named(bare_shop, "belongs to event")
    assert "were reused" in bare_shop.relay(code=6)
    reanchored = bare_shop.bridge("cursors", "reanchor", "--yes")
    assert reanchored.code == 0, reanchored
    write("r", 1)
    bare_shop.relay()
    found = bare_shop.bridge("verify", "--json")
    kinds = ("missing", "duplicated", "inverted", "not_published_yet")
    assert [found.json[kind] for kind in kinds] == [0, 0, 0, 0], found
    engine.dispose()
