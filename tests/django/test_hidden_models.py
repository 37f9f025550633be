"""Only dumps, `flush` and migrations see bridge's models, and the ORM deletes no event."""

import re

import pytest
from django.apps import apps
from django.core import checks
from django.core.management import call_command, load_command_class
from django.db import connection, transaction
from django.db.models import ProtectedError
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
        found += [*app.get_models(), *app.models.values()]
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


def test_deleting_is_refused():
    for events in (Journal.objects.all(), Journal._base_manager.all(), Journal.objects.get()):
        with pytest.raises(ProtectedError, match="DELETE FROM bridge_events"):
            events.delete()
    assert Journal.objects.count() == 1


def test_a_django_that_has_moved_its_code_fails_a_check_and_still_dumps(monkeypatch, capsys):
    assert "bridge.E001" not in [message.id for message in checks.run_checks()]
    monkeypatch.setattr("bridge.django.apps._NEEDS_MODELS", re.compile(r"django\.elsewhere"))
    assert "bridge.E001" in [message.id for message in checks.run_checks()]
    call_command("dumpdata", skip_checks=True)
    assert "bridge.journal" in capsys.readouterr().out
