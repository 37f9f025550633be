"""Compare the sample record for public outbox tables with the record that their own relay sends."""

import re
import tomllib
from pathlib import Path

import pytest
from ruamel.yaml import YAML

from bridge.adopt.discover.run import discover_config
from bridge.config import Config
from bridge.errors import SetupError
from tests.adopt.learning.fakes import BROKERS, serve
from tests.integration.outbox_stage import OutboxStage
from tests.services.mysql import READABLE_LOG

TABLES = tomllib.loads(Path(__file__).with_name("public_tables.toml").read_text())
PAYLOAD = '{"n": 1}'
_LITERALS = {"@p": PAYLOAD} | {f"@{n}": f"00000000-0000-4000-8000-00000000000{n}" for n in (1, 2)}
_MARKS = {
    "topic": r"UNSURE: (.*, )?(tags|tags_column|topics.name)\b",
    "key": r"UNSURE: (.*, )?persistence_id\b",
    "value": r"UNSURE: (.*, )?(payload|content_type)\b|expect an envelope",
    "type": r"UNSURE: (.*, )?event_type\b",
    "unsent": r"UNSURE: (.*, )?(sent|start)\b",
}


@pytest.fixture(autouse=True)
def _no_topics(monkeypatch):
    serve(monkeypatch, [])


def create(stage, case):
    statements = re.sub("@[p12]", lambda found: f"'{_LITERALS[found[0]]}'", case["sql"])
    stage.sql(*statements.split(";"))


def differences(stage, case):
    """Return for each part that differs whether it is marked, and the warnings that are missing."""
    try:
        found = discover_config(stage.url, BROKERS, app="app", table=None, helm=False, environ={})
    except SetupError:
        return {"table": True}, []
    assert found.error is None, found
    notes = "\n".join(found.notes)
    sample = notes.partition("Sample record:")[2]
    got = dict(re.findall(r"^\W*(topic|key|type|value): (.*)", sample, re.MULTILINE))
    journal = Config.model_validate(YAML().load(found.yaml)).journals["outbox"]
    layout, quote = journal.effective_layout, stage.engine.dialect.identifier_preparer.quote
    mark = f"CAST({quote(layout.sent.column)} AS char(99))" if layout.sent else "''"
    marks = [value or "" for (value,) in stage.sql(f"SELECT {mark} FROM {quote(journal.table)}")]
    got["unsent"] = sum(not (one and re.match(layout.sent.pattern, one.strip())) for one in marks)
    wanted = {part: PAYLOAD if value == "@p" else value for part, value in case["sends"].items()}
    wrong = [part for part in wanted if got[part] != wanted[part]]
    if "key" not in wanted and layout.persistence_id != (layout.identity,):
        wrong.append("key")
    if "type" not in wanted and layout.event_type:
        wrong.append("type")
    marked = {part: bool(re.search(_MARKS[part], notes)) for part in wrong}
    said = "\n".join([notes, *re.findall("# UNSURE: .*", found.yaml)])
    return marked, [word for word in case.get("warns", ()) if not re.search(rf"\b{word}", said)]


def check(url, name, folder):
    stage, case = OutboxStage(folder, url, "unused", "app"), TABLES[name]
    create(stage, case)
    found = differences(stage, case)
    assert found == (dict.fromkeys(case.get("differs", ()), True), [])


@pytest.mark.parametrize("name", [name for name in TABLES if "mysql" not in TABLES[name]])
def test_a_record_on_postgresql_is_right_or_marked(database_url, name, tmp_path):
    check(database_url, name, tmp_path)


@pytest.mark.parametrize("name", [name for name in TABLES if "mysql" in TABLES[name]])
def test_a_record_on_mariadb_is_right_or_marked(mysql_database, name, tmp_path):
    check(mysql_database("mariadb", **READABLE_LOG), name, tmp_path)
