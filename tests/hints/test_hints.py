"""A relay's hint, followed word for word, leads to a running relay that lacks no event."""

from pathlib import Path
from typing import get_args

import pytest

from bridge.errors import ErrorCode
from tests.hints import causes_database, causes_kafka, causes_log, causes_machine  # noqa: F401
from tests.hints.scene import MongodbScene, Scene
from tests.hints.table import CASES, COMMANDS, FOLLOWED_ELSEWHERE, NO_RELAY_STOPS, NOT_CAUSED
from tests.services.mysql import READABLE_LOG
from tests.services.secured_kafka import start_secured_kafka


@pytest.fixture(scope="module")
def secured_kafka():
    with start_secured_kafka() as secured:
        yield secured


@pytest.fixture
def scene(request, case, kafka, tmp_path):
    fixture, server = request.getfixturevalue, None
    if case.database == "sqlite":
        url = f"sqlite:///{tmp_path}/journal.db"
    elif case.database in ("mariadb", "mysql"):
        server = fixture("shared_mysql")(case.database, **READABLE_LOG)
        url = fixture("mysql_database")(case.database, **READABLE_LOG)
    elif case.database == "mongodb":
        url = fixture("mongodb_url")
    elif case.servers == "own database":
        server = fixture("private_postgres")({"fsync": "off"})
        url = server.create_database()
    else:
        url = fixture("database_url")
    broker = fixture("secured_kafka").broker if case.servers == "secured broker" else kafka
    kind = MongodbScene if case.database == "mongodb" else Scene
    created = kind(request, url, broker.bootstrap_servers, case.journal)
    created.server = server
    with created.stack:
        yield created


def _parameter(case):
    mark = () if case.in_ci else pytest.mark.slow
    return pytest.param(case, id=f"{case.code}-{case.cause.__name__}-{case.kind}", marks=mark)


@pytest.mark.parametrize("case", [_parameter(case) for case in CASES])
def test_the_hint_leads_to_a_running_relay_and_every_event(case, scene):
    steps = case.cause(scene) or {COMMANDS: None}
    code, scene.hint = scene.stop()
    assert code == case.code
    for words, action in steps.items():
        assert words in scene.hint
        if words == COMMANDS:
            scene.run_commands(scene.hint)
        else:
            action()
    scene.add()
    relay = scene.start()
    scene.await_events(relay)
    assert relay.terminate() == 0
    scene.require_expected()


def test_every_error_code_has_a_case_or_a_reason():
    excused = [code for codes in (NO_RELAY_STOPS | NOT_CAUSED).values() for code in codes]
    listed = [*{case.code for case in CASES}, *FOLLOWED_ELSEWHERE, *excused]
    assert sorted(listed) == sorted(get_args(ErrorCode))
    for file, name in FOLLOWED_ELSEWHERE.values():
        assert f"def {name}(" in (Path(__file__).parents[1] / file).read_text()
