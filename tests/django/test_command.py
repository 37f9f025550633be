"""`manage.py bridge` is bridge's command line."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from django.core.management import CommandError, call_command

import bridge
from bridge.errors import ConfigError

_ROOT = Path(__file__).parents[2]


def _python(*arguments):
    environment = {k: v for k, v in os.environ.items() if not k.startswith(("BRIDGE_", "DJANGO_"))}
    command = [sys.executable, *arguments]
    return subprocess.run(
        command, cwd=_ROOT, env=environment, capture_output=True, text=True, check=False
    )


def test_the_arguments_and_the_exit_code_are_those_of_bridge():
    arguments = ["-c", "missing.yaml", "project", "a:b", "--settings", "tests.django.settings"]
    ended = _python("-m", "django", "bridge", *arguments)
    assert ended.returncode == ConfigError("").exit_code
    assert "missing.yaml" in ended.stderr


def test_call_command_raises_for_an_exit_code(capsys):
    call_command("bridge", "version")
    assert capsys.readouterr().out == f"{bridge.__version__}\n"
    with pytest.raises(CommandError) as raised:
        call_command("bridge", "projection", "status", "--no-such-option")
    assert raised.value.returncode == 2


@pytest.mark.slow
def test_the_app_costs_nothing_at_start_and_a_store_needs_settings():
    program = """
import sys, bridge.django.apps
assert "sqlalchemy" not in sys.modules
bridge.django.DjangoStore()
"""
    assert "run the command as `python manage.py bridge" in _python("-c", program).stderr


@pytest.mark.slow
def test_bridge_without_manage_py_names_it():
    ended = _python("-m", "bridge", "projection", "dlq", "list", "tests.django.fold:totals")
    assert ended.returncode == ConfigError("").exit_code
    assert "run the command as `python manage.py bridge" in ended.stderr
