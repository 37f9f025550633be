"""The loader accepts the notations that people and related tools commonly use."""

import json

import click
import pytest

from bridge import __version__
from bridge.cli.entry_point import run
from bridge.cli.group import bridge
from bridge.config import load_config
from bridge.errors import ConfigError
from tests.config.build import SOUND, load_text

URL = "postgresql://bridge@localhost/shop"


@pytest.mark.parametrize(
    ("written", "read"),
    [
        ("postgres://u:Pw@h/db", "postgresql://u:Pw@h/db"),
        ("PostgreSQL://u:Pw@h/db", "postgresql://u:Pw@h/db"),
        ("postgresql://u:a,b@a:1,[::1]:2,c/db?target_session_attrs=primary", None),
        ("|\n      postgresql://h/db", "postgresql://h/db"),
    ],
)
def test_urls(tmp_path, written, read):
    journal = load_text(tmp_path, SOUND.replace(URL, written)).journals["orders"]
    assert (journal.database, journal.read_url()) == ("postgresql", read or written)


@pytest.mark.parametrize("written", ["[a:1, b:2]", "a:1, b:2", "a:1,b:2,", '["a:1", "b:2"]'])
def test_broker_lists(tmp_path, written):
    from_file = load_text(tmp_path, SOUND.replace("localhost:9092", written))
    from_variable = load_text(tmp_path, SOUND, {"BRIDGE_KAFKA__BOOTSTRAP_SERVERS": written})
    assert from_file.kafka.bootstrap_servers == from_variable.kafka.bootstrap_servers == "a:1,b:2"


def test_an_ipv6_broker_in_a_variable_is_not_a_list(tmp_path):
    config = load_text(tmp_path, SOUND, {"BRIDGE_KAFKA__BOOTSTRAP_SERVERS": "[fe80::1]:2"})
    assert config.kafka.bootstrap_servers == "[fe80::1]:2"


def test_one_name_stands_for_a_list(tmp_path):
    text = SOUND + "    columns: {persistence_id: id, headers: h, tags: t}\ntopics: {include: a}\n"
    config = load_text(tmp_path, text, {"BRIDGE_TOPICS__EXCLUDE": "*-internal"})
    columns = config.journals["orders"].columns
    assert (columns.persistence_id, columns.headers, columns.tags) == (("id",), ("h",), ("t",))
    assert (config.topics.include, config.topics.exclude) == (("a",), ("*-internal",))


def test_own_keys_win_over_merged_ones_and_earlier_merges_over_later(tmp_path):
    anchors = "x-a: &a {table: a, schema: a}\nx-b: &b {table: b, schema: b, start: now}\n"
    config = load_text(tmp_path, f"{anchors}{SOUND}    schema: own\n    <<: [*a, *b]\n")
    journal = config.journals["orders"]
    assert (journal.schema_name, journal.table, journal.start) == ("own", "a", "now")
    assert config.origins["journals", "orders", "start"] == "bridge.yaml line 2"


def test_empty_sections_have_their_defaults(tmp_path):
    text = SOUND.replace("kafka:\n", "kafka:\n  properties:\n  property_files:\n")
    text += "    watermark:\n    columns:\nrelay:\nservice:\ntopics:\n  map:\n  exclude:\n"
    assert load_text(tmp_path, text).model_dump() == load_text(tmp_path, SOUND).model_dump()


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_saved_on_windows(tmp_path, encoding):
    path = tmp_path / "windows.yaml"
    path.write_text(SOUND, encoding=encoding, newline="\r\n")
    assert load_config(path, {}).model_dump() == load_text(tmp_path, SOUND).model_dump()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_syntax_error_has_its_line_and_hint_in_each_encoding(tmp_path, encoding):
    path = tmp_path / "windows.yaml"
    path.write_text("# Zürich\nkafka:\n\tbootstrap_servers: a:1\n", encoding=encoding)
    with pytest.raises(ConfigError, match=r"line 3\): not YAML: found a tab"):
        load_config(path, {})


def test_a_file_in_a_code_page_is_refused(tmp_path):
    path = tmp_path / "windows.yaml"
    path.write_text(f"# Zürich\n{SOUND}", encoding="cp1252")
    with pytest.raises(ConfigError, match="at offset 3; save the file as UTF-8"):
        load_config(path, {})


def test_only_empty_documents_may_follow_the_first(tmp_path):
    assert load_text(tmp_path, f"---\n{SOUND}---\n").app == "shop"
    with pytest.raises(ConfigError, match=r"line 3\): a second YAML document"):
        load_text(tmp_path, f"app: other\n---\n{SOUND.lstrip()}")


@pytest.mark.parametrize(
    "words",
    [
        ["-c", "other.yaml", "config", "show"],
        ["config", "-c", "other.yaml", "show"],
        ["config", "show", "--config", "other.yaml"],
        ["-c", "bridge.yml", "config", "show", "-c", "other.yaml"],
    ],
)
def test_the_file_may_be_named_before_or_after_the_command(tmp_path, monkeypatch, capsys, words):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "bridge.yml").write_text(SOUND)
    (tmp_path / "other.yaml").write_text(SOUND.replace("app: shop", "app: other"))
    assert run([*words, "--json"]) == 0
    assert json.loads(capsys.readouterr().out)[0]["value"] == "other"


def test_default_files(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert run(["check"]) == 2
    assert "there is no configuration" in capsys.readouterr().err
    for name in ("bridge.yml", "bridge.yaml"):
        (tmp_path / name).write_text(SOUND)
        assert run(["config", "show"]) == 0
        assert f"# {name} line 1" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("level", "options", "debug"),
    [
        ("DEBUG", [], True),
        ("info", ["--log-level", "debug"], True),
        ("debug", ["--log-level", "info"], False),
    ],
)
def test_log_level(tmp_path, monkeypatch, capsys, level, options, debug):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("BRIDGE_LOG_LEVEL", level)
    (tmp_path / "bridge.yaml").write_text(SOUND)
    assert run(["check", "--journal", "unknown", *options]) == 2
    errors = capsys.readouterr().err
    assert "there is no journal" in errors
    assert ("Traceback" in errors) is debug


def _variables(command):
    own = {option.envvar for option in command.params if option.envvar}
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            own |= _variables(command.get_command(context, name))
    return own


def test_the_variable_of_one_command_breaks_no_other(tmp_path):
    variables = _variables(bridge)
    assert "BRIDGE_DEMO_JOURNAL" in variables
    assert load_text(tmp_path, SOUND, dict.fromkeys(variables, "x")).app == "shop"


def test_version_option(capsys):
    assert run(["--version"]) == 0
    assert capsys.readouterr().out == f"{__version__}\n"
