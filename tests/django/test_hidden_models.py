"""Only dumps, `flush` and migrations see bridge's models, and the ORM deletes no event."""

import subprocess
import sys

import pytest
from django.apps import apps
from django.core import checks
from django.core.management import CommandError, call_command, load_command_class
from django.db import connection, router, transaction
from django.db.models import ProtectedError
from django.db.utils import ConnectionRouter
from django.test import override_settings

from bridge.django.models import Journal
from bridge.writer import Event, append

pytestmark = pytest.mark.parametrize("url", ["sqlite"], indirect=True)


@pytest.fixture(autouse=True)
def _one_event(migrated):  # noqa: ARG001
    with transaction.atomic():
        append(connection, "anna", [Event(payload={}, type="Placed")], expected_sequence_nr=0)


def test_no_walk_finds_them_even_after_a_dump():
    call_command("dumpdata")
    found = [*apps.get_models(), *apps.get_models(include_auto_created=True)]
    for app in apps.get_app_configs():
        found += app.models.values()
    assert {model._meta.app_label for model in found} == {"django"}
    imports = load_command_class("django.core", "shell").get_auto_imports()
    assert [name for name in imports if name.startswith("bridge")] == []
    assert apps.get_model("bridge.Journal") is Journal


def test_the_commands_that_bridge_does_not_extend_still_include_them():
    assert "bridge_events" in call_command("sqlflush")
    assert "bridge.journal" in connection.creation.serialize_db_to_string()


def test_a_router_may_look_up_the_model(capsys):
    class Router:
        def allow_migrate(self, db, app_label, model_name, **_):
            return db == getattr(apps.get_model(app_label, model_name), "database", "default")

    with override_settings(DATABASE_ROUTERS=[Router()]):
        call_command("check")
        call_command("migrate", "bridge", "zero")
        call_command("migrate", "bridge")
        call_command("dumpdata")
    assert "bridge.journal" in capsys.readouterr().out


def test_no_method_of_djangos_router_is_replaced():
    assert router.allow_migrate.__func__ is ConnectionRouter.allow_migrate


def test_deleting_is_refused():
    for events in (Journal.objects.all(), Journal._base_manager.all(), Journal.objects.get()):
        with pytest.raises(ProtectedError, match="DELETE FROM bridge_events"):
            events.delete()
    assert Journal.objects.count() == 1


def test_a_django_that_asks_for_them_in_another_way_fails_a_check(monkeypatch):
    assert "bridge.E001" not in [message.id for message in checks.run_checks()]
    monkeypatch.setattr("django.core.serializers.sort_dependencies", lambda *_, **__: [])
    assert "bridge.E001" in [message.id for message in checks.run_checks()]


def test_djangos_own_command_classes_include_them(capsys):
    call_command(load_command_class("django.core", "dumpdata"))
    assert "bridge.journal" in capsys.readouterr().out
    call_command(load_command_class("django.core", "flush"), interactive=False)
    assert Journal.objects.count() == 0


@pytest.mark.parametrize("command", ["dumpdata", "flush"])
def test_no_dump_or_flush_runs_while_django_starts(monkeypatch, command):
    monkeypatch.setattr(apps, "ready", False)
    with pytest.raises(CommandError, match=f"{command} would leave out bridge's tables"):
        call_command(command)


_ADMIN = """
from django.apps import apps
from django.contrib import admin

models = [*apps.get_models()]
for app in apps.get_app_configs():
    models += app.get_models()
admin.site.register([model for model in set(models) if not admin.site.is_registered(model)])
"""
_MODELS = """
from django.db import models

class Journal(models.Model):
    pass
"""
_SETTINGS = """
contrib = [f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes")]
INSTALLED_APPS = [*contrib, "bridge.django", "books"]
"""


def test_a_project_keeps_its_own_journal_in_the_admin_and_the_shell(tmp_path):
    (tmp_path / "books").mkdir()
    (tmp_path / "books/admin.py").write_text(_ADMIN)
    (tmp_path / "books/models.py").write_text(_MODELS)
    (tmp_path / "settings.py").write_text(_SETTINGS)
    code = "from django.contrib.admin import site; print(Journal, site.is_registered(Journal))"
    shell = [sys.executable, "-m", "django", "shell", "--settings=settings", "-c", code]
    ended = subprocess.run(shell, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "<class 'books.models.Journal'> True" in ended.stdout, ended.stderr
