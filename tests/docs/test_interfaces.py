"""The reference pages for the CLI, the JSON output and the tables agree with the code."""

import ast
import json
import re
from pathlib import Path

import click
import pytest
from sqlalchemy import create_engine, inspect, make_url

from bridge.cli.group import bridge
from tests.docs.pages import sections
from tests.ops.shop import Shop

_ROOT = Path(__file__).parents[2]
_CLI, _JSON, _TABLES = (
    (_ROOT / "docs" / "reference" / name).read_text(encoding="utf-8")
    for name in ("cli.md", "json-output.md", "tables.md")
)
_INTERNALS = (_ROOT / "docs" / "development" / "internals.md").read_text(encoding="utf-8")
_STATE_KEYS = sections(_INTERNALS, 2)["Keys of bridge_state"]
_SOURCE = "\n".join(
    path.read_text() for path in (_ROOT / "bridge").rglob("*") if path.suffix in (".py", ".sql")
)
_GLOBAL_OPTIONS = {name for option in bridge.params for name in option.opts}


def _names(text):
    return set(re.findall(r"`(\w+)`", text))


def _first_cells(text):
    return " ".join(re.findall(r"^\| (`[^|]+) \|", text, re.MULTILINE))


def _commands(command, name):
    if not isinstance(command, click.Group):
        return {name: command}
    children = (_commands(child, f"{name} {word}") for word, child in command.commands.items())
    return {name: leaf for child in children for name, leaf in child.items()}


_COMMANDS = _commands(bridge, "bridge")


def test_every_command_has_one_section():
    assert sections(_CLI, 3).keys() == _COMMANDS.keys()


def test_the_global_options_are_listed():
    cells = _first_cells(sections(_CLI, 2)["Global options"])
    assert set(re.findall(r"`(-[\w-]+)", cells)) == _GLOBAL_OPTIONS


@pytest.mark.parametrize("name", _COMMANDS)
def test_a_commands_options_and_arguments_are_listed(name):
    section, parameters = sections(_CLI, 3)[name], _COMMANDS[name].params
    shared = "".join(re.findall(r"^Takes .*", section, re.MULTILINE))
    explained = _first_cells(sections(_CLI, 2)["Shared options and arguments"])
    assert [word for word in re.findall(r"`([\w:-]+)`", shared) if word not in explained] == []
    cells = shared + _first_cells(section)
    options = {opt for one in parameters if isinstance(one, click.Option) for opt in one.opts}
    assert set(re.findall(r"`(-[\w-]+)", cells)) == options - _GLOBAL_OPTIONS
    arguments = [one for one in parameters if isinstance(one, click.Argument)]
    assert len(re.findall(r"`[A-Z:_]+`", cells)) == len(arguments)


def test_every_key_that_a_json_function_builds_is_documented():
    names = ("admin", "adopt", "cli", "demo", "ops", "reconcile", "service")
    folders = [_ROOT / "bridge" / name for name in names]
    keys = {
        key.value
        for path in (path for folder in folders for path in folder.rglob("*.py"))
        for function in ast.walk(ast.parse(path.read_text()))
        if isinstance(function, ast.FunctionDef)
        and re.search(r"json|as_dict|^status$|^coverage$", function.name)
        for literal in ast.walk(function)
        if isinstance(literal, ast.Dict)
        for key in literal.keys
        if isinstance(key, ast.Constant)
    }
    assert len(keys) > 100
    assert keys - _names(_JSON) == set()


@pytest.mark.parametrize("page", [_JSON, _TABLES, _STATE_KEYS], ids=["json", "tables", "state"])
def test_documented_names_occur_in_the_code(page):
    computed = {"binlog_began_0", "witness_previous"}
    assert _names(_first_cells(page)) - set(re.findall(r"\w+", _SOURCE)) - computed == set()


def _keys(value):
    if isinstance(value, dict):
        return set(value) | _keys(list(value.values()))
    return {key for item in value for key in _keys(item)} if isinstance(value, list) else set()


def test_the_keys_that_commands_print_are_documented(tmp_path, app, database_url, kafka, capsys):
    shop = Shop(tmp_path, app, database_url, kafka.bootstrap_servers, capsys)
    shop.configure(relay={"max_payload_bytes": 1024})
    assert shop.bridge("init").code == 0
    with shop.connect() as connection:
        shop.append(connection, "big", 1, payload=bytes(2000))
    shop.publish(1)
    documented = sections(_JSON, 2)
    documented["bridge status"] += documented["bridge cursors show"]
    commands = {
        "status": (),
        "cursors show": (),
        "check": ("--connect",),
        "verify": (),
        "tail": ("red", "--from-beginning", "--limit", "1"),
        "dlq list": (),
        "dlq show": ("big", "--payload"),
    }
    with shop.connect() as blocker:
        shop.append(blocker, "open", 1)
        for command, arguments in commands.items():
            printed = json.loads(shop.bridge(*command.split(), *arguments, "--json").out)
            if "headers" in printed:
                printed["headers"] = None  # their names are data, as is the journal's
            assert _keys(printed) - _names(documented[f"bridge {command}"]) <= {"orders"}, command


_EXISTING_TABLE = """CREATE TABLE events (
  persistence_id varchar(255) NOT NULL, sequence_nr bigint NOT NULL, payload text NOT NULL,
  tags text, timestamp bigint NOT NULL, PRIMARY KEY (persistence_id, sequence_nr))"""
_DRIVERS = {"postgresql": "postgresql+psycopg", "mysql": "mysql+pymysql", "sqlite": "sqlite"}


@pytest.fixture
def check_tables(tmp_path, app, capsys):
    """Return a function that runs `bridge init` and compares its tables with the page."""

    def check(url, journal, servers="localhost:9092"):
        parsed = make_url(url)
        driver = _DRIVERS[parsed.get_backend_name().replace("mariadb", "mysql")]
        engine = create_engine(parsed.set(drivername=driver))
        try:
            with engine.begin() as connection:
                connection.exec_driver_sql(_EXISTING_TABLE)
            shop = Shop(tmp_path, app, url, servers, capsys)
            shop.configure(journal)
            ended = shop.bridge("init")
            assert ended.code == 0, str(ended)
            with engine.connect() as connection:
                tables = [n for n in inspect(connection).get_table_names() if n != "events"]
                assert len(tables) > 1
                for table in tables:
                    columns = connection.exec_driver_sql(f"SELECT * FROM {table}")
                    documented = _names(_first_cells(sections(_TABLES, 2)[table]))
                    assert set(columns.keys()) - documented == set(), table
                    columns.close()
            assert shop.bridge("uninstall").code == 0
        finally:
            engine.dispose()

    return check


_LAYOUTS = [{"layout": "bridge"}, {"layout": "actor-ts"}]


@pytest.mark.parametrize("journal", [*_LAYOUTS, {"ordering": "counter"}, {"ordering": "wal"}])
def test_the_tables_on_postgresql_are_documented(check_tables, database_url, kafka, journal):
    check_tables(database_url, journal, kafka.bootstrap_servers)


@pytest.mark.parametrize("journal", [*_LAYOUTS, {"ordering": "binlog"}])
def test_the_tables_on_mariadb_are_documented(check_tables, logged_url, kafka, journal):
    check_tables(logged_url, journal, kafka.bootstrap_servers)


@pytest.mark.parametrize("journal", _LAYOUTS)
def test_the_tables_on_sqlite_are_documented(check_tables, tmp_path, journal):
    check_tables(f"sqlite:///{tmp_path}/shop.db", journal)


def test_every_table_that_the_code_creates_by_name_is_documented():
    created = re.findall(r'(?:CREATE TABLE (?:IF NOT EXISTS )?|Table\(\s+")(bridge_\w+)', _SOURCE)
    assert len(set(created)) > 5
    assert set(created) - sections(_TABLES, 2).keys() == set()
