"""A process that serves one of several journals, and lacks the secrets of the others."""

import json

import pytest

from bridge.cli.entry_point import run
from bridge.config import as_text, shown_values
from bridge.errors import ConfigError
from tests.config.build import SOUND, load_text

THREE = f"""\
{SOUND}  billing:
    url_file: /no/such/mount/url
    layout: bridge
  audit:
    url: cassandra://relay:${{AUDIT_PASSWORD}}@db/audit
    layout: akka-cassandra
topics:
  name: "{{app}}.{{journal}}.{{tag}}"
"""
WITHOUT = {"BRIDGE_JOURNALS_WITHOUT_URL": "billing,audit"}


def test_journals_without_a_url_stay_in_the_configuration(tmp_path):
    config = load_text(tmp_path, THREE, WITHOUT)
    assert list(config.journals) == ["orders", "billing", "audit"]
    assert config.journals["orders"].database == "postgresql"
    assert config.journals["audit"].source == "/shop/audit"
    assert 'layout: "akka-cassandra"' in as_text(shown_values(config))
    with pytest.raises(ConfigError, match="no URL for a journal that BRIDGE_JOURNALS_WITHOUT_URL"):
        config.journals["billing"].read_url()


@pytest.mark.parametrize(
    ("text", "listed", "message"),
    [
        (THREE, "audit", "journals.billing.url_file .*cannot read the file"),
        (THREE, "billing", "AUDIT_PASSWORD is not set"),
        (THREE, "billing,audit,order", "unknown journal; did you mean orders"),
        (THREE.replace("layout: bridge", "layout: bridg"), "billing,audit", "billing.layout"),
        (THREE.replace("{journal}.", ""), "billing,audit", "topics.name"),
    ],
    ids=["file", "variable", "name", "other key", "shared topics"],
)
def test_everything_else_is_still_checked(tmp_path, text, listed, message):
    with pytest.raises(ConfigError, match=message):
        load_text(tmp_path, text, {"BRIDGE_JOURNALS_WITHOUT_URL": listed})


def test_commands_default_to_the_journal_of_the_environment(tmp_path, monkeypatch, capsys):
    (tmp_path / "bridge.yaml").write_text(THREE)
    monkeypatch.chdir(tmp_path)
    for name, value in {**WITHOUT, "BRIDGE_JOURNAL": "orders"}.items():
        monkeypatch.setenv(name, value)
    assert run(["check", "--json"]) == 0
    checked = json.dumps(json.loads(capsys.readouterr().out))
    assert ("orders" in checked, "billing" in checked) == (True, False)
    assert run(["init", "--journal", "billing"]) == 2
    assert "maintenance.journal" in capsys.readouterr().err
