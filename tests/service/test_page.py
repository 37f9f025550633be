"""The status page of a real relay in a real browser."""

import os
import shutil
import subprocess
from html.parser import HTMLParser

import pytest

from tests.hostile.events import Event, EventId
from tests.integration.stage import rows
from tests.service.port import served

_TAG = "<img src=x onerror=\"document.title='run'\">"
_ID = "</code><script>document.title='run'</script>\u202e"


class _Document(HTMLParser):
    def __init__(self, html):
        super().__init__()
        self.elements, self.texts = set(), []
        self.feed(html)

    def handle_starttag(self, tag, _attributes):
        self.elements.add(tag)

    def handle_data(self, data):
        self.texts.append(data.strip())


@pytest.fixture
def chromium(tmp_path):
    """Runs headless Chromium with the given arguments; returns the finished process."""
    program = shutil.which("chromium") or shutil.which("chromium-browser")
    assert program, "install chromium"
    flags = [
        "--headless",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--no-proxy-server",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        "--enable-logging=stderr",
        f"--user-data-dir={tmp_path / 'chromium'}",
        *(["--no-sandbox"] if os.geteuid() == 0 else []),
    ]
    return lambda *arguments: subprocess.run(
        [program, *flags, *arguments], capture_output=True, text=True, check=True, timeout=120
    )


def test_tags_stay_text_and_neither_ids_nor_payloads_are_shown(make_stage, chromium):
    stage = make_stage()
    parked = Event(EventId(_ID, 1), ("orders",), None, 0, padding=1_100_000)
    stage.append([*rows("a", 2, tags=[_TAG]), parked])
    with served(stage.bridge, "relay") as relay:
        relay.wait_for_metric("bridge_parked_entities", 1)
        relay.wait_for_state("leading")
        loaded = chromium("--dump-dom", f"http://127.0.0.1:{relay.port}/")
        shown = [loaded.stdout, relay.get("/api/v1/status").text, relay.get("/metrics").text]
    page = _Document(loaded.stdout)
    assert page.elements.isdisjoint({"script", "img"})
    assert {f"{stage.app}/orders: leading", _TAG} <= set(page.texts)
    assert "Content Security Policy" not in loaded.stderr, "the page keeps its own policy"
    assert not any("u202e" in text for text in shown)
    assert not any("xxxxxxxx" in text or '"writer"' in text for text in shown)
