"""Assigns each test to a tier by the servers it needs, and fails a test that exceeds its tier.

A test needs a server if one of its fixtures has the server in its name. A parameter that names a
fixture counts as that fixture. Any other test that uses a server carries the marker itself.

A test on servers is `extended`, unless the testing page names it first for a guarantee or a task.
"""

from collections import defaultdict
from collections.abc import Generator, Iterable
from enum import IntEnum

import pytest

from tests.docs.guarantees import leading_tests
from tests.services.processes import start_hooks

__all__ = ["Tier", "slow", "tier_of_names"]


class Tier(IntEnum):
    """Each tier may also use the servers of the lower ones. The name is the marker."""

    FAST = 0
    SERVERS = 1
    STORES = 2


_SERVER_NAMES = {
    Tier.SERVERS: ("postgres", "mariadb", "mysql", "kafka", "broker", "chromium", "browser"),
    Tier.STORES: (
        "cassandra",
        "mongodb",
        "dynamodb",
        "moto",
        "seaweedfs",
        "object_storage",
        "conda",
        "apicurio",
    ),
}
# These have their own targets in helm.mk.
_UNTIERED_FOLDERS = ("tests/chart/", "tests/monitoring/", "tests/cluster/")


def tier_of_names(names: Iterable[str]) -> Tier:
    """Return the lowest tier that has the servers which these fixture or server names mention."""
    joined = " ".join(names)
    needed = (tier for tier, words in _SERVER_NAMES.items() if any(w in joined for w in words))
    return max(needed, default=Tier.FAST)


def slow(*values: object) -> list[object]:
    """Return these values of a single parameter, marked `slow`."""
    return [pytest.param(value, marks=pytest.mark.slow) for value in values]


def _sample(cases: Iterable[pytest.Function]) -> None:
    """Mark a test's cases `slow`, except enough to have each value of each parameter."""
    rest = {
        case: {(name, repr(value)) for name, value in case.callspec.params.items()}
        for case in cases
        if not case.get_closest_marker("slow")
    }
    unseen = set().union(*rest.values())
    while unseen:
        unseen -= rest.pop(max(rest, key=lambda case: len(rest[case] & unseen)))
    for case in rest:
        case.add_marker("slow")


def _fixture_names(item: pytest.Function) -> set[str]:
    """Return the test's fixtures, including those that its parameters name."""
    parameters = item.callspec.params.values() if hasattr(item, "callspec") else ()
    names = set(item.fixturenames)
    pending = [value for value in parameters if isinstance(value, str) and "request" in names]
    while pending:
        name = pending.pop()
        if name not in names and (found := item.session._fixturemanager.getfixturedefs(name, item)):
            names.add(name)
            pending += found[-1].argnames
    return names


def _marked_tier(item: pytest.Item) -> Tier:
    marked = (tier for tier in _SERVER_NAMES if item.get_closest_marker(tier.name.lower()))
    return max(marked, default=Tier.FAST)


def _require(item: pytest.Item, name: str) -> None:
    needed = tier_of_names([name])
    if needed > _marked_tier(item):
        message = f"this test uses {name}: mark it with pytest.mark.{needed.name.lower()}"
        pytest.fail(message, pytrace=False)


def _is_tiered(item: pytest.Item) -> bool:
    return not (item.get_closest_marker("slow") or item.nodeid.startswith(_UNTIERED_FOLDERS))


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "slow_cases(*ids): the cases with these ids are `slow`")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Add the markers before `-m` selects by them."""
    sampled = defaultdict(list)
    for item in items:
        if tier := tier_of_names(_fixture_names(item)):
            item.add_marker(tier.name.lower())
        if item.get_closest_marker("servers") and item.nodeid not in leading_tests():
            item.add_marker("extended")
        if item.get_closest_marker("sampled"):
            sampled[item.parent, item.originalname].append(item)
    for cases in sampled.values():
        _sample(cases)
    for item in items:  # after the sampling, which would choose others in their place
        if any(item.callspec.id in mark.args for mark in item.iter_markers("slow_cases")):
            item.add_marker("slow")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Check each server that the test or its fixtures start."""
    start_hooks[:] = [lambda server: _require(item, server)] if _is_tiered(item) else []
    try:
        return (yield)
    finally:
        start_hooks.clear()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Function) -> Generator[None, object, object]:
    """Check fixtures from `getfixturevalue`: an earlier test may have started their servers."""
    result = yield
    if _is_tiered(item):
        for name in item._request.fixturenames:
            _require(item, name)
    return result
