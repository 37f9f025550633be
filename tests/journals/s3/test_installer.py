"""Creating, inspecting and removing a journal in a shared bucket."""

from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import pytest

from bridge.errors import SetupError
from bridge.journals.s3.installer import S3Installer
from bridge.journals.s3.verify import S3Source
from tests.journals.requests import Send, intercepted, refused
from tests.journals.s3.subject import S3Subject
from tests.services.s3 import S3Server

_THEIRS = {"ID": "theirs", "Status": "Enabled", "Expiration": {"Days": 30}}


@pytest.fixture
def bare(object_storage: S3Server) -> Iterator[S3Subject]:
    """An empty bucket."""
    with closing(S3Subject(object_storage, installed=False)) as subject:
        yield subject


def _rules(subject: S3Subject) -> Any:
    return subject.client.get_bucket_lifecycle_configuration(Bucket=subject.bucket)["Rules"]


def _set_rules(subject: S3Subject, *rules: Any) -> None:
    subject.client.put_bucket_lifecycle_configuration(
        Bucket=subject.bucket, LifecycleConfiguration={"Rules": rules}
    )


def test_install_and_uninstall_leave_other_objects_alone(bare: S3Subject) -> None:
    installer = bare.installer
    _set_rules(bare, {**_THEIRS, "Filter": {"Prefix": "logs/"}})
    bare.put("notes.txt", b"theirs")
    before = (bare.keys(), _rules(bare))
    assert len(installer.plan(None)) == 2
    assert (bare.keys(), _rules(bare)) == before
    installer.install(None)
    identity = bare.connected().establish(None)
    bare.append("p", 1)
    installer.install(None)
    assert (installer.plan(None), installer.inspect().findings) == ([], ())
    assert bare.connected().establish(identity) == identity
    expiry = {rule["Filter"]["Prefix"]: rule["Expiration"]["Days"] for rule in _rules(bare)}
    assert expiry == {"logs/": 30, "shop/orders/index/": 7}
    assert len(installer.removal_plan(None, drop_events=True)) == 5
    with pytest.raises(SetupError, match="holds events"):
        installer.uninstall(None, drop_events=False)
    assert len(bare.keys()) == 5
    installer.uninstall(None, drop_events=True)
    assert (bare.keys(), _rules(bare)) == before
    assert installer.removal_plan(None, drop_events=True) == []


def test_every_component_reports_a_missing_journal(bare: S3Subject) -> None:
    assert "no journal" in bare.installer.inspect().errors[0].what
    for use in (bare.connected, lambda: bare.append("p", 1), lambda: S3Source(bare.url, None)):
        with pytest.raises(SetupError, match="bridge init"):
            use()
    with pytest.raises(SetupError, match="create the bucket"):
        S3Installer(bare.url.replace(bare.bucket, "missing")).install(None)


def test_a_prefix_that_is_used_otherwise_is_left_alone(bare: S3Subject) -> None:
    bare.put("index/home.html", b"theirs")
    with pytest.raises(SetupError, match="used otherwise"):
        bare.installer.install(None)
    bare.installer.uninstall(None, drop_events=True)
    bare.put("journal.json", b'{"format": 2, "id": "later"}')
    with pytest.raises(SetupError, match="format 1"):
        bare.installer.uninstall(None, drop_events=True)
    assert bare.keys() == ["index/home.html", "journal.json"]


def _ignoring(name: str) -> Callable[[Send, dict[str, Any]], Any]:
    return lambda send, request: send(**{key: request[key] for key in request if key != name})


def _unsorted(send: Send, request: dict[str, Any]) -> Any:
    return {"Contents": send(**request).get("Contents", [])[::-1]}


@pytest.mark.parametrize(
    ("operation", "instead", "said"),
    [
        ("PutObject", _ignoring("IfNoneMatch"), "ignores If-None-Match"),
        ("PutObject", _ignoring("IfMatch"), "does not honour If-Match"),
        ("ListObjectsV2", _ignoring("StartAfter"), "sorted"),
        ("ListObjectsV2", _unsorted, "sorted"),
    ],
)
def test_an_incompatible_server_is_detected(
    bare: S3Subject, operation: str, instead: Callable[..., Any], said: str
) -> None:
    with intercepted(operation, instead), pytest.raises(SetupError, match=said):
        bare.installer.install(None)
    assert bare.keys() == []
    bare.installer.install(None)
    with intercepted(operation, instead):
        assert said in bare.installer.inspect().errors[0].what


def test_lifecycle_rules_that_remove_events_are_warned_of(subject: S3Subject) -> None:
    [ours] = _rules(subject)
    for prefix, warned in [("shop/", 1), ("shop/orders/events/a", 1), ("shop/orders-old/", 0)]:
        _set_rules(subject, ours, {**_THEIRS, "Filter": {"Prefix": prefix}})
        found = subject.installer.inspect().warnings
        assert ["events would be lost" in one.what for one in found] == [True] * warned


def test_a_server_without_lifecycle_rules_is_accepted_with_a_warning(bare: S3Subject) -> None:
    with refused("GetBucketLifecycleConfiguration", "NotImplemented"):
        bare.installer.install(None)
        assert "cannot be read" in bare.installer.inspect().warnings[0].what
    assert "grows forever" in bare.installer.inspect().warnings[0].what
