"""The guide's example works as printed, and the privileges that it lists are enough."""

import re
from pathlib import Path

import pytest
from alembic.autogenerate import compare_metadata
from alembic.config import Config
from alembic.runtime.environment import EnvironmentContext
from sqlalchemy import MetaData, create_engine, text

from bridge.writer import Event, SequenceConflictError, append
from tests.docs.pages import code_blocks, sections
from tests.services import MysqlServer
from tests.writer.journal import WriterJournal

GUIDE = Path(__file__).parents[2] / "docs" / "writing-events.md"
EXAMPLE_URL = "postgresql+psycopg://shop@localhost/shop"


def _first_block(language: str) -> str:
    """Return the first code block, which is the one for SQL databases."""
    guide = GUIDE.read_text(encoding="utf-8")
    found = re.search(rf"```{language}\n(.*?)```", guide, re.DOTALL)
    assert found is not None
    return found[1]


def test_the_example_runs(journal: WriterJournal, capsys: pytest.CaptureFixture[str]) -> None:
    example = _first_block("python")
    assert EXAMPLE_URL in example
    url = journal.engine.url.render_as_string(hide_password=False)
    names: dict[str, object] = {}
    exec(compile(example.replace(EXAMPLE_URL, url), str(GUIDE), "exec"), names)
    engine = names["engine"]
    assert isinstance(engine, type(journal.engine))
    engine.dispose()
    assert [(row.sequence_nr, row.event_type) for row in journal.rows()] == [
        (1, "OrderPlaced"),
        (2, "OrderPaid"),
    ]
    assert names["last"] == 2
    assert capsys.readouterr().out == "order-1: 2 events, not 1\n"


def _block(title: str) -> str:
    (block,) = code_blocks(sections(GUIDE.read_text(encoding="utf-8"), 2)[title], "python")
    return block


def test_the_examples_of_models_reading_and_tests_run(
    lite_journal: WriterJournal, capsys: pytest.CaptureFixture[str]
) -> None:
    names = {"engine": lite_journal.engine, "Event": Event, "append": append}
    names |= {"create_engine": create_engine, "__name__": __name__}
    for title in ("Models and UUIDs", "Reading an entity", "A journal for tests"):
        exec(_block(title), names)
    names["test_engine"].dispose()
    assert capsys.readouterr().out == "1 OrderPlaced total=Decimal('19.90')\n1\n1\n"


def test_the_example_for_alembic_hides_the_journal(lite_journal: WriterJournal) -> None:
    context, models = EnvironmentContext(Config(), None), MetaData()
    with lite_journal.engine.connect() as connection:
        names = {"context": context, "connection": connection, "target_metadata": models}
        exec(_block("Alembic"), names)
        changes = compare_metadata(context.get_context(), models)
    assert [(change, table.name) for change, table in changes] == [("remove_table", "orders")]


def test_the_privileges_listed_for_mysql_are_enough(
    mysql: MysqlServer, request: pytest.FixtureRequest
) -> None:
    journal = request.getfixturevalue("maria_journal" if mysql.is_mariadb else "my_journal")
    user = str(journal.engine.url.database)
    (grant,) = re.findall(r"`(GRANT [^`]* TO shop)`", GUIDE.read_text(encoding="utf-8"))
    mysql.run("CREATE USER %s", user)
    with journal.engine.begin() as connection:
        connection.execute(text(grant.replace("shop", f"`{user}`")))
    writer = create_engine(journal.engine.url.set(username=user))
    try:
        with writer.begin() as old, journal.engine.begin() as other:
            old.execute(text("SELECT * FROM bridge_events")).all()  # takes its snapshot
            append(other, "x", [Event(type="t", payload={})], expected_sequence_nr=0)
            other.commit()
            with pytest.raises(SequenceConflictError):
                append(old, "x", [Event(type="t", payload={})], expected_sequence_nr=0)
            append(old, "y", [Event(type="t", payload={})], expected_sequence_nr=0)
    finally:
        writer.dispose()
        mysql.run("DROP USER %s", user)
    assert (journal.numbers("x"), journal.numbers("y")) == ([1], [1])


def test_the_listed_privileges_are_enough(pg_journal: WriterJournal) -> None:
    role = f"shop_{pg_journal.engine.url.database}"
    grants = _first_block("sql").replace("TO shop;", f'TO "{role}";')
    with pg_journal.engine.begin() as connection:
        connection.execute(text(f'CREATE ROLE "{role}" LOGIN'))
        connection.execute(text(grants))
    writer = create_engine(pg_journal.engine.url.set(username=role))
    try:
        with writer.begin() as connection:
            append(connection, "x", [Event(type="t", payload={})], expected_sequence_nr=0)
    finally:
        writer.dispose()
        with pg_journal.engine.begin() as connection:
            connection.execute(text(f'DROP OWNED BY "{role}"'))
            connection.execute(text(f'DROP ROLE "{role}"'))
    assert pg_journal.numbers("x") == [1]
