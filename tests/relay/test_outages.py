"""The errors that mean a wrong URL at the first start, and an outage later."""

from types import SimpleNamespace

import pytest

from bridge.drivers.renewable_url import RenewableUrl
from bridge.errors import SetupError, UnavailableError
from bridge.relay.outages import OutageClassifier


def _from_file(*urls):
    source = SimpleNamespace(read=lambda: RenewableUrl.of(urls[-1], source))
    return RenewableUrl.of(urls[0], source)


def _is_outage(classifier, code, *, has_cursor=True):
    outage = classifier.as_outage(SetupError("refused", code=code), lambda: has_cursor)
    assert outage is None or (type(outage), outage.code) == (UnavailableError, code)
    return outage is not None


@pytest.mark.parametrize(
    ("code", "with_url", "with_file"),
    [
        ("database-not-primary", True, True),
        ("database-host", True, True),
        ("database-login", False, True),
        ("database-privilege", False, True),
        ("database-unknown", False, False),
        ("journal-unfit", False, False),
    ],
)
def test_only_a_cursor_makes_a_refusal_an_outage(code, with_url, with_file):
    for url, expected in (("a", with_url), (_from_file("a"), with_file)):
        assert _is_outage(OutageClassifier(url), code) is expected
        assert not _is_outage(OutageClassifier(url), code, has_cursor=False)


def test_a_missing_privilege_is_retried_once_for_each_url():
    urls = iter("aabb")
    source = SimpleNamespace(read=lambda: RenewableUrl.of(next(urls), source))
    classifier = OutageClassifier(RenewableUrl.of("a", source))
    found = [_is_outage(classifier, "database-privilege") for _ in range(4)]
    assert found == [True, False, True, False]
