"""A view that waits for a projection runs in Django's test cases, without a broker."""

import sys
import unittest
from unittest.mock import Mock

import pytest
from django.db import connection, transaction
from django.http import JsonResponse
from django.test import TestCase, TransactionTestCase, override_settings
from django.urls import path

from bridge.django import DjangoStore
from bridge.django.testing import run_inline
from bridge.errors import ConfigError
from bridge.projections import Projection, waiting
from bridge.writer import Event, append
from tests.django.models import Applied

pytestmark = pytest.mark.usefixtures("migrated")


def _record(event, _tx):
    Applied.objects.create(number=100 // event.json()["divisor"])


def _projection(name="numbers", handler=_record):
    return Projection(name, ["orders"], handler, DjangoStore())


def _append(entity="anna", divisor=1, tag="orders"):
    with transaction.atomic():
        event = Event(payload={"divisor": divisor}, type="Placed", tags=[tag])
        return append(connection, entity, [event], expected_sequence_nr=None)


def _numbers():
    return list(Applied.objects.order_by("id").values_list("number", flat=True))


def _run(case, projection):
    """Run a test case of Django's against views that wait for the projection."""

    def place(_request):
        projection.wait_for_sync("anna", _append(), timeout=None)
        return JsonResponse({"numbers": _numbers()})

    async def show(_request):
        await projection.wait_for("anna", 1, timeout=None)
        return JsonResponse({"count": await Applied.objects.acount()})

    @transaction.atomic
    def show_atomically(_request):
        projection.wait_for_sync("anna", 1, timeout=None)
        return JsonResponse({"numbers": _numbers()})

    class Urls:
        urlpatterns = (
            path("place", place),
            path("place-atomically", transaction.atomic(place)),
            path("show", show),
            path("show-atomically", show_atomically),
        )

    with override_settings(ROOT_URLCONF=Urls, ALLOWED_HOSTS=["testserver"]):
        result = unittest.defaultTestLoader.loadTestsFromTestCase(case).run(unittest.TestResult())
    assert [text for _, text in result.errors + result.failures] == []
    return result.testsRun


@pytest.mark.parametrize("base", [TestCase, TransactionTestCase])
def test_a_view_is_answered_from_the_read_model(base):
    projection = _projection()

    class Case(base):
        def setUp(self):
            self.enterContext(run_inline(projection))

        def test_each_event_is_applied_once_and_in_order(self):
            _append("zoë", divisor=4)
            _append("bert", divisor=2)
            assert self.client.post("/place").json() == {"numbers": [25, 50, 100]}
            with run_inline(projection):
                assert self.client.post("/place").json() == {"numbers": [25, 50, 100, 100]}

        def test_an_async_view(self):
            _append()
            assert self.client.get("/show").json() == {"count": 1}

        def test_a_wait_for_an_earlier_event_succeeds_in_a_transaction(self):
            _append()
            assert self.client.get("/show-atomically").json() == {"numbers": [100]}

        def test_a_wait_before_the_commit_fails_as_in_production(self):
            with pytest.raises(TimeoutError, match="non_atomic_requests"):
                self.client.post("/place-atomically")

    assert _run(Case, projection) == 4


def test_a_wait_raises_what_keeps_the_event_from_the_read_model():
    projection = _projection()
    with run_inline(projection):
        with pytest.raises(TimeoutError, match="no such event has one of its tags"):
            projection.wait_for_sync("anna", _append(tag="other"), timeout=None)
        with pytest.raises(ZeroDivisionError):
            projection.wait_for_sync("anna", _append(divisor=0), timeout=None)


def test_a_handler_may_wait_for_an_earlier_projection():
    def follow(event, _tx):
        first.wait_for_sync(event.persistence_id, event.sequence_nr)
        Applied.objects.create(number=sum(_numbers()) + 1)

    first, second = _projection(), _projection("second", follow)
    with run_inline(first, second):
        second.wait_for_sync("anna", _append())
    assert _numbers() == [100, 101]
    with run_inline(second, first), pytest.raises(TimeoutError, match="list it first"):
        second.wait_for_sync("anna", _append())


def test_it_may_begin_before_the_transaction_of_a_test_case():
    projection = _projection()

    class Case(TestCase):
        def test_a_wait_after_the_commit(self):
            assert self.client.post("/place").json() == {"numbers": [100]}

        def test_a_wait_before_the_commit(self):
            with pytest.raises(TimeoutError, match="non_atomic_requests"):
                self.client.post("/place-atomically")

    with run_inline(projection):
        assert _run(Case, projection) == 2


def test_a_real_wait_inside_an_atomic_block_gets_a_hint(caplog, monkeypatch):
    monkeypatch.setattr("bridge.projections.waiting.IDLE_S", 0)
    projection = _projection()
    with pytest.raises(TimeoutError, match=r"within 0\.2 s$"):
        projection.wait_for_sync("anna", _append(), timeout=0.2)
    assert "wait_in_transaction" not in caplog.text
    with transaction.atomic(), pytest.raises(TimeoutError, match="non_atomic_requests"):
        projection.wait_for_sync("anna", _append(), timeout=0.2)
    assert "wait_in_transaction" in caplog.text


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
def test_under_gevent_a_wait_is_refused_before_its_loop_starts(monkeypatch):
    monkeypatch.setitem(sys.modules, "gevent.monkey", Mock())
    monkeypatch.setattr(waiting, "_backgrounds", [waiting._Background()])
    with pytest.raises(ConfigError, match="gthread"):
        _projection().wait_for_sync("anna", 1)


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
def test_with_one_database_no_router_is_asked_for_the_journal():
    projection, router = _projection(), Mock(spec=["allow_migrate"])
    router.allow_migrate.return_value = False
    with override_settings(DATABASE_ROUTERS=[router]), run_inline(projection):
        projection.wait_for_sync("anna", _append())
    assert _numbers() == [100]
