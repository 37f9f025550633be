"""`Event.replayed` after the command `reset`, with a relay and workers."""

import asyncio
from typing import Any

import pytest

from bridge.core.projection import offsets
from bridge.ops.projection import rebuild
from bridge.projections import Event, SqlStore, replays
from tests.ops.projection.site import TARGET, Site
from tests.projections.shop import soon
from tests.projections.stores.databases import url_of


class _Mailbox:
    """Makes the site's projection send a mail for each event that is not replayed."""

    def __init__(self, site: Site, **options: Any) -> None:
        self.mails: list[str] = []
        self.replays: list[str] = []
        self.fails: set[str] = set()
        self._site = site
        site.change(handler=self._send, delivery="at_least_once", on_reset=self._clear, **options)
        site.run("init")

    async def _send(self, event: Event) -> None:
        if (name := f"{event.persistence_id}{event.sequence_nr}") in self.fails:
            raise ValueError
        (self.replays if event.replayed else self.mails).append(name)

    async def _clear(self, _tx: object) -> None:
        self.replays.clear()

    def publish(self, names: str, tag: str = "red") -> None:
        self._site.write(*((name[0], int(name[1])) for name in names.split()), tags=(tag,))
        self._site.shop.relay()

    def expect(self, mails: str, replayed: str) -> None:
        assert (sorted(self.mails), sorted(self.replays)) == (mails.split(), replayed.split())


def test_running_workers_send_no_mail_twice(site: Site) -> None:
    box = _Mailbox(site)
    box.publish("a1 b1 c1 d1")

    async def play() -> None:
        config = site.config
        async with site.projection.running(config) as one, site.projection.running(config):
            await one.until_caught_up()
            await asyncio.to_thread(site.run, "projection", "reset", TARGET, "--yes")
            await asyncio.to_thread(box.publish, "a2 e1")

            async def is_rebuilt() -> bool:
                return len(box.mails) + len(box.replays) >= 10

            await soon(is_rebuilt, "the workers have rebuilt it", 60)

    asyncio.run(play())
    box.expect("a1 a2 b1 c1 d1 e1", "a1 b1 c1 d1")


@pytest.mark.parametrize(
    ("kind", "are_deleted"),
    [
        ("psycopg", True),
        pytest.param("mariadb", False, marks=pytest.mark.slow),
        pytest.param("memory", False, marks=pytest.mark.slow),
    ],
)
def test_rebuilds_from_the_journal_send_each_mail_once(
    site: Site, kind: str, are_deleted: bool, request: pytest.FixtureRequest
) -> None:
    store = site.store if kind == "memory" else SqlStore(url_of(request, kind))
    box = _Mailbox(site, store=store, on_error="dead_letter")
    box.publish("a1 b1 b2 c1")
    box.fails = {"b2"}
    site.catch_up()
    box.publish("a2", "blue")
    box.publish("d1 a3")
    if are_deleted:
        site.delete_records("red", "blue")

    box.fails = {"d1"}
    site.change(on_error="stop")
    site.rebuild(code=6)
    box.expect("a1 a2 b1 b2 c1", "a1 b1 c1")

    box.fails = {"a1"}
    site.change(on_error="dead_letter")
    site.rebuild()
    box.fails = set()
    site.run("projection", "dlq", "retry", TARGET, "--all")
    box.publish("c2")
    site.catch_up()
    box.expect("a1 a2 a3 b1 b2 c1 c2 d1", "a1 a2 b1 b2 c1")

    if are_deleted:
        site.rebuild()
    else:
        site.run("projection", "reset", TARGET, "--yes")
        site.catch_up()
    box.expect("a1 a2 a3 b1 b2 c1 c2 d1", "a1 a2 a3 b1 b2 c1 c2 d1")


def test_the_journals_events_of_expired_entities_are_replays(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(offsets, "_SWEEP_OFFSETS", 1)
    for module in (offsets, replays, rebuild):
        monkeypatch.setattr(module, "DEDUPE_WINDOW_OFFSETS", 2)
    site.shop.configure(topics={"partitions": 1})
    box = _Mailbox(site)
    box.publish("a1")
    site.catch_up()
    site.delete_records("red")
    box.publish("b1 c1 c2 c3")
    site.catch_up()
    assert not site.is_applied("b", 1)
    box.publish("d1")
    site.rebuild()
    box.expect("a1 b1 c1 c2 c3 d1", "a1 b1 c1 c2 c3")
