"""With a relay and writers running, `verify` raises no false alarm and its memory is bounded."""

import re
import subprocess
import sys

import pytest

from tests.hostile.relays import Bridge, Relay
from tests.ops.verify.shop import Shop
from tests.ops.verify.writers import writing
from tests.waiting import wait_until

PEAK_KIB = 200 * 1024


@pytest.mark.parametrize("ordering", ["snapshot", pytest.param("gaps", marks=pytest.mark.slow)])
def test_a_running_relay_and_writers_give_no_false_alarm(shop: Shop, ordering: str) -> None:
    shop.configure({"ordering": ordering})
    shop.init()
    bridge = Bridge(shop.file, shop.file.parent / "relay.log")
    records = [0]

    def has_seen_it_grow() -> bool:
        relay.check_alive()
        records.append(shop.verify(code=0)["records"])
        return len(set(records)) > 4

    with Relay(bridge) as relay:
        with writing(shop, pause_s=0.03) as commits:
            wait_until(has_seen_it_grow, 90, "`verify` sees three further commits")
        assert relay.terminate() == 0
    assert records == sorted(records)
    shop.relay()
    report = shop.verify(code=0)
    assert report["records"] == 2 * report["rows"] == 2 * 5 * sum(commits)


@pytest.mark.slow
def test_memory_is_bounded(shop: Shop) -> None:
    for entity in range(200):
        shop.append(f"entity-{entity}", 1, 1000)
    shop.relay()
    program = (
        "import sys; from bridge.cli.entry_point import run;"
        f"code = run(['-c', {str(shop.file)!r}, 'verify']);"
        "print(open('/proc/self/status').read()); sys.exit(code)"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "200,000 rows, 200,000 records" in done.stdout
    peak = re.search(r"VmHWM:\s+(\d+) kB", done.stdout)
    assert peak is not None
    assert int(peak[1]) < PEAK_KIB
